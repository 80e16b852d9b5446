"""Approvals of every form without any rules, which a cluster policy adds."""

from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator


@task.approval
def decorated(amount):
    """Pay this amount?"""
    return {"amount": amount}


@task
def pay():
    return "paid"


with DAG("payments", tags=["payments"]):
    approvals = [
        ApprovalOperator(task_id="plain", subject="Pay?"),
        ApprovalOperator.partial(task_id="mapped").expand(subject=["Pay?"]),
        decorated(42.5),
        decorated.override(task_id="mapped_decorated").expand(amount=[42.5]),
    ]
    approvals >> pay()
