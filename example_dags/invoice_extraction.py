"""Check the fields that a model has extracted from scanned invoices, unless it is confident."""

from __future__ import annotations

from datetime import date
from decimal import Decimal
from pathlib import Path

from airflow.sdk import ObjectStoragePath, dag, task_group
from pydantic import BaseModel

from airflow_handoff.decorators import Question, task

# [START invoice_extraction]
SCANS = ObjectStoragePath(f"file://{Path(__file__).parent}/scans")


class Invoice(BaseModel):
    supplier: str
    due: date
    total: Decimal
    confidence: float


def extract_fields(scan: ObjectStoragePath) -> Invoice:
    """Return sample output. Replace this with a call that sends ``scan.read_bytes()`` to your model."""
    supplier, due, total, confidence = {
        "INV-2041.png": ("Holm Office Supplies", date(2027, 2, 1), Decimal("416.40"), 0.99),
        "INV-7718.png": ("Lindqvist Freight", date(2027, 2, 15), Decimal("1234.50"), 0.71),
    }[scan.name]
    return Invoice(supplier=supplier, due=due, total=total, confidence=confidence)


@dag(schedule=None, description="Check extracted fields against a scan.", tags=["handoff", "example"])
def invoice_extraction() -> None:
    @task
    def list_scans() -> list[str]:
        return sorted(scan.name for scan in SCANS.iterdir())

    @task.approval(
        edit=["supplier", "due", "total"],
        approve_if=lambda context, invoice: invoice.confidence >= 0.95,
    )
    def extract(name: str) -> Invoice | Question:
        scan = SCANS / name
        return Question(
            subject=f"Do these fields match {name}?", result=extract_fields(scan), attachments={name: scan}
        )

    @task
    def book(invoice: Invoice) -> str:
        return f"{invoice.total} EUR to {invoice.supplier}"

    @task_group
    def process(name: str) -> None:
        book(extract(name))

    process.expand(name=list_scans())


invoice_extraction()
# [END invoice_extraction]
