"""The recommended batch of ``docs/hitl/mapped-approvals.md``, with 30 invoices."""

from __future__ import annotations

from datetime import timedelta

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task, task_group

from airflow_handoff.decorators import Question


@task
def list_invoices():
    """List the items."""
    return [f"INV-{number}" for number in range(30)]


@task.approval(on_timeout="reject", response_timeout=timedelta(days=2))
def review(invoice, ti=None):
    """Pay this invoice?"""
    if invoice == "INV-29" and ti.try_number == 1:
        return Question(result=invoice, subject=f"Pay {invoice}?", response_timeout=timedelta(seconds=5))
    return Question(result=invoice, subject=f"Pay {invoice}?")


@task
def pay(invoice):
    """Return what was paid."""
    return invoice


@task_group
def settle(invoice):
    """Pay one invoice if it is approved."""
    reviewed = review(invoice)
    return reviewed, pay(reviewed)


@task(trigger_rule="all_done")
def report(invoices, outcomes):
    """Return the invoices that were not approved."""
    return [invoice for invoice, outcome in zip(invoices, outcomes, strict=True) if outcome != "approved"]


with DAG("batch_journey", schedule=None):
    items = list_invoices()
    reviewed, paid = settle.expand(invoice=items)
    paid >> report(items, reviewed["outcome"])
    paid >> EmptyOperator(task_id="done", trigger_rule="none_failed")
