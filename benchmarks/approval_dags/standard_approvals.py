"""Eight approvals, each before one task, with the standard provider's operator."""

from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.sdk import DAG, task


@task
def pay() -> str:
    """Stand for the approved work."""
    return "paid"


with DAG("standard_approvals"):
    for number in range(4711, 4719):
        review = ApprovalOperator(
            task_id=f"review_{number}", subject=f"Pay invoice {number}?", body="**1,250.00 EUR** to Acme"
        )
        review >> pay.override(task_id=f"pay_{number}")()
