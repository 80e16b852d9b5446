"""A plain request, and requests with 2,000 and 20,000 invoices in three currencies."""

from __future__ import annotations

import sys
from pathlib import Path

from airflow.sdk import dag, task

sys.path.append(str(Path(__file__).resolve().parents[2]))

from dev.samples.supplier_invoices import Invoice, build_invoices


@dag(schedule=None)
def table_pages() -> None:
    """Open all three requests."""

    @task.approval
    def plain() -> dict[str, object]:
        """Pay this invoice?"""
        return build_invoices(1)[0].model_dump()

    @task.approval(row_key="number", edit=["due", "amount"], allow_exclude=True)
    def table(rows: int) -> list[Invoice]:
        """Approve the payment run"""
        return build_invoices(rows)

    plain()
    for rows in (2_000, 20_000):
        table.override(task_id=f"rows_{rows}")(rows)


table_pages()
