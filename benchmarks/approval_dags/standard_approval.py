"""One approval before one task, with the standard provider's operator."""

from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.sdk import DAG, task


@task
def pay() -> str:
    """Stand for the approved work."""
    return "paid"


with DAG("standard_approval"):
    review = ApprovalOperator(task_id="review", subject="Pay invoice 4711?", body="**1,250.00 EUR** to Acme")
    review >> pay()
