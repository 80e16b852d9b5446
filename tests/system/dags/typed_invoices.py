"""A Python, Rust, Go, Python pipeline, with the ``invoices`` examples of both SDKs."""

from __future__ import annotations

from dataclasses import asdict, make_dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

from airflow.sdk import Asset, dag, task
from airflow.sdk.bases.xcom import BaseXCom

from airflow_handoff.compat.versions import get_airflow_version

Invoice = make_dataclass("Invoice", ["id", "amount", "price", "due", "issued_at", "terms", "checksum"])
ISSUED = datetime(2026, 12, 24, 9, 30, 0, 123456, ZoneInfo("Europe/Berlin"))
INVOICES = [
    Invoice(UUID(int=n), 420, Decimal("19.99") * n, date(2027, 1, 15), ISSUED, timedelta(30), 2**64 - 1 - n)
    for n in range(1100)  # more than [core] max_map_length
]


@dag(schedule=None)
def invoices():
    def stub(task_id, queue, *inputs, **options):
        def with_input(invoices): ...

        def without_input(): ...

        function = with_input if inputs else without_input
        return task.stub(task_id=task_id, queue=queue, **options)(function)(*inputs)

    @task
    def extract(ti):
        # Store it as the default backend does. This deployment's backend would offload it to a file.
        BaseXCom.set("return_value", INVOICES, dag_id=ti.dag_id, task_id=ti.task_id, run_id=ti.run_id)

    @task
    def compare(received):
        return [repr(row) for row, sent in zip(received, INVOICES, strict=True) if row != asdict(sent)]

    @task
    def refund(invoice):
        return invoice

    ledger, rows = Asset("invoice_ledger"), extract()
    booked = stub("book", "go", stub("sort", "sdk-rust", rows), outlets=[ledger])
    compare(booked)
    booked >> stub("audit", "go", inlets=[ledger])
    stub("total", "go", rows)
    refund.expand(invoice=stub("refunds", "go", rows))
    stub("load_template", "sdk-rust")
    stub("watch_go", "go", execution_timeout=timedelta(seconds=5))
    stub("watch_rust", "sdk-rust", execution_timeout=timedelta(seconds=5))


if get_airflow_version() >= (3, 4):
    invoices()
