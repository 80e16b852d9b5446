"""A result that is approved before the next task takes it, with a task and the standard operator."""

from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.sdk import DAG, task


@task
def compute() -> dict:
    """Compute the result."""
    return {"supplier": "Acme", "amount": 1250.0}


@task
def pay(invoice: dict) -> str:
    """Stand for the approved work."""
    return f"paid {invoice['supplier']}"


with DAG("standard_result"):
    invoice = compute()
    review = ApprovalOperator(task_id="review", subject="Pay invoice 4711?", body=f"`{invoice}`")
    invoice >> review >> pay(invoice)
