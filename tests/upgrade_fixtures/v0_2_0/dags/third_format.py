"""One run for each kind of data that release 0.2.0 (commit 71488e8) added."""

from __future__ import annotations

import os
from datetime import date, timedelta
from decimal import Decimal

from airflow.sdk import DAG, task
from pydantic import BaseModel

from airflow_handoff.decorators import Question, ask, once
from airflow_handoff.operators.hitl import ApprovalOperator, BusinessHours

#: Results contain this value, which reveals work that was repeated after the upgrade.
PHASE = "before" if os.environ.get("RECORDING") else "after"


class Invoice(BaseModel):
    """A result with a typed form."""

    amount: Decimal
    due: date
    note: str | None
    computed: str


@task
def pay(value=None):
    """Return what was paid."""
    return value


with DAG("pending", schedule=None):
    ApprovalOperator(
        task_id="calendar",
        subject="Release?",
        assigned_users=["ada", "grace"],
        required_approvals=2,
        supersede=True,
        business_hours=BusinessHours(timezone="Europe/Berlin"),
        remind_after=timedelta(days=3650),
    )

    @task.approval(edit=["amount", "due"], required_approvals=2)
    def typed() -> Invoice:
        """Pay this invoice?"""
        return Invoice(amount=Decimal("1250.50"), due=date(2027, 1, 15), note=None, computed=PHASE)

    @task.asking(retries=1, retry_delay=1)
    def charged(ti=None) -> list:
        """Fail after the answer, so that the retry needs the task state store."""
        receipt = once("charge", lambda: f"receipt {PHASE}")
        choice = ask("Send the receipt?", options=["yes", "no"]).choice
        if ti.try_number == 1:
            raise ConnectionError("The mail server is down.")
        return [receipt, choice]

    @task.approval(revise=lambda context, comment: Question(body="Refund 42 EUR"))
    def revised() -> str:
        """Send this refund?"""
        return "Refund 4200 EUR"

    typed(), charged(), revised()

for dag_id in ("same_input", "approved_output"):
    with DAG(dag_id, schedule=None):

        @task
        def invoices() -> list[str]:
            """List the items."""
            return ["A", "B", "C"]

        @task.approval
        def review(invoice: str) -> str:
            """Pay this invoice?"""
            return invoice

        found = invoices()
        reviews = review.expand(invoice=found)
        reviews >> pay.expand(value=found if dag_id == "same_input" else reviews)

with DAG("rejected", schedule=None):
    ApprovalOperator(task_id="ask", subject="Pay?") >> pay.override(task_id="prepare")() >> pay("D")
