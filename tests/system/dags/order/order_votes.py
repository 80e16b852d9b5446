"""Quorums for the tests and the benchmark of delayed answers."""

import time
from datetime import timedelta

from airflow.sdk import DAG, Variable, task

from airflow_handoff.operators.hitl import ApprovalOperator

VOTERS = ["alice", "bob", "carol"]


class SlowToCount(ApprovalOperator):
    """Like a pod that is still starting, it counts no vote until a Variable named after the run exists."""

    def execute_complete(self, context, *args, **kwargs):
        """Wait for the Variable."""
        while not Variable.get(context["run_id"], default=None):
            time.sleep(0.3)
        return super().execute_complete(context, *args, **kwargs)


@task
def pay():
    """A downstream task."""
    return "paid"


with DAG("veto"):
    SlowToCount(task_id="ask", subject="Pay?", assigned_users=VOTERS, required_approvals=2) >> pay()

with DAG("deadline"):
    timeout = {"response_timeout": timedelta(seconds=40), "on_timeout": "reject"}
    (
        SlowToCount(task_id="ask", subject="Pay?", assigned_users=VOTERS, required_approvals=2, **timeout)
        >> pay()
    )

with DAG("three"):
    ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=VOTERS, required_approvals=3)

with DAG("eight"):
    ApprovalOperator(task_id="ask", subject="Pay?", required_approvals=8)

with DAG("pooled", default_args={"pool": "gate"}):
    quorum = {"assigned_users": VOTERS, "required_approvals": 3}
    ApprovalOperator(task_id="plain", subject="Release the payment run?", **quorum)

    @task.approval(subject="Pay these invoices?", row_key="id", edit=["amount"], **quorum)
    def table():
        """Return the invoices."""
        return [{"id": "a", "amount": 1}, {"id": "b", "amount": 2}]

    table()
