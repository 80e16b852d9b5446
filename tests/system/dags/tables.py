"""Tables under review, with and without ``row_key``."""

from __future__ import annotations

import sys
from pathlib import Path

from airflow.sdk import dag, task

from airflow_handoff.decorators import Question

sys.path.append(str(Path(__file__).resolve().parents[3]))

from dev.samples import invoices, supplier_invoices
from dev.samples.invoices import PaymentRun

PDF = b"%PDF-1.4\n1 0 obj<</Type/Catalog>>endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n"


@task
def pay(run):
    """Describe the first invoices with their Python types."""
    return [len(run.invoices), *(f"{one.number} {one.amount!r} {one.due!r}" for one in run.invoices[:10])]


@dag(schedule=None)
def table_payments():
    @task.approval(
        row_key="invoices.number",
        edit=["invoices.due", "invoices.amount"],
        allow_exclude=True,
        required_approvals=2,
    )
    def review() -> PaymentRun:
        """Approve the payment run of 4 January"""
        files = {"bank-statement.pdf": PDF, "amounts.png": (Path(__file__).parent / "plot.png").read_bytes()}
        return Question(result=invoices.build_payment_run(2000), attachments=files)

    pay(review())


@dag(schedule=None)
def table_large():
    @task.approval(row_key="number", edit=["due", "amount"], allow_exclude=True)
    def review() -> list[supplier_invoices.Invoice]:
        """Approve the payment run of January"""
        return supplier_invoices.build_invoices(20_000)

    @task
    def totals(rows):
        """Count the rows, and those that are due in June, and sum each currency."""
        sums = {
            code: sum(row.amount for row in rows if row.currency == code) for code in ("CHF", "EUR", "USD")
        }
        return [len(rows), sum(row.due.month == 6 for row in rows), *(f"{one:,}" for one in sums.values())]

    totals(review())


@dag(schedule=None)
def table_prices():
    @task.approval(row_key="number", allow_exclude=True, signed_links=True)
    def review():
        """Publish the corrected invoices"""
        old, new = invoices.build_rows(240)[:230], invoices.build_rows(240)[3:]
        for row in new[::2]:
            row["amount"] += 12
        diff = "@@ -1,3 +1,3 @@\n select number,\n-  amount\n+  amount + fee\n from invoices\n"
        return Question(result=new, before=old, attachments={"invoices.sql.diff": diff})

    task(task_id="publish")(lambda rows: [row["number"] for row in rows])(review())


@dag(schedule=None)
def table_without_key():
    @task.approval(edit=True, required_approvals=2)
    def review() -> PaymentRun:
        """Approve sixty invoices"""
        return invoices.build_payment_run(60)

    @task.approval
    def second_stage(run) -> PaymentRun:
        """Release the payments"""
        return run

    pay(second_stage(review()))


table_payments()
table_large()
table_prices()
table_without_key()
