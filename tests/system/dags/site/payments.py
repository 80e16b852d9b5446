"""Approvals of every form without any rules, which a cluster policy adds."""

from airflow.sdk import DAG, task

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator


@task.approval
def decorated(amount):
    """Pay this amount?"""
    return {"amount": amount}


@task.approval
def computed():
    return Question(result={"amount": 42.5}, assigned_users=["admin", "alice", "bob", "carol"])


class TeamApproval(ApprovalOperator):
    """Has attributes that hide the rules from an assignment."""

    required_approvals = 2
    allow_self_approval = True


@task
def pay():
    return "paid"


with DAG("payments", tags=["payments"]):
    approvals = [
        ApprovalOperator(task_id="plain", subject="Pay?"),
        ApprovalOperator.partial(task_id="mapped").expand(subject=["Pay?"]),
        TeamApproval(task_id="subclass", subject="Pay?"),
        TeamApproval.partial(task_id="mapped_subclass").expand(subject=["Pay?"]),
        computed(),
        decorated(42.5),
        decorated.override(task_id="mapped_decorated").expand(amount=[42.5]),
    ]
    approvals >> pay()
