"""Eight approvals, each before one task, with Handoff's operator."""

from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator


@task
def pay() -> str:
    """Stand for the approved work."""
    return "paid"


with DAG("handoff_approvals"):
    for number in range(4711, 4719):
        review = ApprovalOperator(
            task_id=f"review_{number}", subject=f"Pay invoice {number}?", body="**1,250.00 EUR** to Acme"
        )
        review >> pay.override(task_id=f"pay_{number}")()
