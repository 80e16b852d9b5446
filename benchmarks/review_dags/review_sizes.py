"""A plain request, and one with 2,000 invoices."""

from __future__ import annotations

import sys
from pathlib import Path

from airflow.sdk import dag, task

sys.path.append(str(Path(__file__).resolve().parents[2]))

from dev.invoices import PaymentRun, build_payment_run


@dag(schedule=None)
def review_sizes() -> None:
    """Open both requests."""

    @task.approval
    def plain() -> dict[str, object]:
        """Pay this invoice?"""
        return build_payment_run(1).invoices[0].model_dump()

    @task.approval(row_key="invoices.number", edit=["invoices.due", "invoices.amount"], allow_exclude=True)
    def table() -> PaymentRun:
        """Approve the payment run"""
        return build_payment_run(2000)

    plain()
    table()


review_sizes()
