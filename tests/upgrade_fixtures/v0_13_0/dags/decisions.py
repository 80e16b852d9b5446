"""Requests of release 0.13.0 whose files, corrections and rejections later releases treat differently."""

from __future__ import annotations

from airflow.sdk import DAG, Variable, task
from pydantic import BaseModel

from airflow_handoff.decorators import ask
from airflow_handoff.files import UploadedFile
from airflow_handoff.operators.hitl import ApprovalOperator


class Contract(BaseModel):
    """A result to which approvers add a file."""

    party: str
    signed: UploadedFile | None = None


@task.approval(edit=True, required_approvals=2)
def sign() -> Contract:
    """Is this the signed contract?"""
    return Contract(party="Northwind")


@task
def read(contract: Contract):
    """Return the text of the uploaded file."""
    return contract.signed.read_bytes().decode()


@task.approval(edit=True)
def review():
    """Pay this amount?"""
    return 420


@task
def prepare():
    """Stand for the work that a rejection skips."""


@task
def pay(amount=420):
    """Return what was paid."""
    return amount


@task.asking
def settle():
    """Return the choice, and the amount that it was made for."""
    amount = Variable.get("amount")
    return [ask("Pay?", body=f"{amount} EUR", options=["Approve", "Reject"]).choice, amount]


with DAG("uploaded", schedule=None):
    read(sign())

# They are named after the answer that they get after the upgrade.
for name in ("approved", "corrected"):
    with DAG(f"unread_{name}", schedule=None):
        review() >> pay()

for name in ("approved", "rejected"):
    with DAG(f"inherited_{name}", default_args={"trigger_rule": "none_failed_min_one_success"}):
        join = pay(pay.override(task_id="total")())
        ApprovalOperator(task_id="approve", subject="Pay?") >> prepare() >> join

with DAG("void", schedule=None):
    settle()

with DAG("rejected_and_cleared", schedule=None):
    pay(review())

with DAG("absent", schedule=None):
    ApprovalOperator(task_id="approve", subject="Order?", assigned_users="nina")
