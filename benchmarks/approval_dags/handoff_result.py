"""A result that is approved before the next task takes it, with ``@task.approval``."""

from airflow.sdk import DAG, task


@task.approval(subject="Pay invoice 4711?")
def review() -> dict:
    """Compute the result."""
    return {"supplier": "Acme", "amount": 1250.0}


@task
def pay(invoice: dict) -> str:
    """Stand for the approved work."""
    return f"paid {invoice['supplier']}"


with DAG("handoff_result") as dag:
    pay(review())
