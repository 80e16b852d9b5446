"""Requests of release 0.14.0 whose batches, totals, drafts and records later releases treat differently."""

from __future__ import annotations

from airflow.sdk import DAG, task, task_group

from airflow_handoff.decorators import Question, ask, once
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator


@task
def invoices():
    """List the items."""
    return ["A", "B", "C"]


@task.approval
def review(invoice):
    """Pay this invoice?"""
    return invoice


@task
def pay(value):
    """Return what was paid."""
    return value


@task(trigger_rule="all_done")
def report(outcomes):
    """Return how each request has ended."""
    return list(outcomes)


@task_group(prefix_group_id=False)
def each(invoice):
    """Pay one invoice if it is approved."""
    reviewed = review(invoice)
    pay(reviewed)
    return reviewed


@task.approval(row_key="rows.id", allow_exclude=True)
def table():
    """Pay these invoices?"""
    return {"rows": [{"id": "A", "amount": 100.5}, {"id": "B", "amount": 200.25}], "total": 300.75}


@task
def pay_total(result):
    """Return the total that was paid."""
    return result["total"]


def rewrite(context, comment):
    """Write the next draft."""
    return Question(result=f"Revised: {comment}")


@task.approval(revise=rewrite)
def draft():
    """Send this letter?"""
    return "First draft"


@task.asking
def settle():
    """Return the keys of a result that was computed before the question."""
    paid = once("load", lambda: {4711: "paid"})
    ask("Continue?", options=["Approve", "Reject"])
    return list(paid)


with DAG("summarized", schedule=None):
    approvals = [ApprovalOperator(task_id=name, subject="Pay?") for name in ("finance", "legal")]
    approvals >> ApprovalSummaryOperator(task_id="summary", require="any") >> pay(420)

with DAG("batch_group", schedule=None):
    report(each.expand(invoice=invoices())["outcome"])

with DAG("batch_list", schedule=None):
    items = invoices()
    ApprovalOperator.partial(task_id="review").expand(subject=items) >> pay.expand(value=items)

with DAG("batch_output", schedule=None):
    pay.expand(value=review.expand(invoice=invoices()))

with DAG("total", schedule=None):
    pay_total(table())

with DAG("draft", schedule=None):
    pay(draft())

with DAG("integer_keys", schedule=None):
    settle()
