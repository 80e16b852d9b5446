"""One approval before one task, with Handoff's operator."""

from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator


@task
def pay() -> str:
    """Stand for the approved work."""
    return "paid"


with DAG("handoff_approval") as dag:
    review = ApprovalOperator(task_id="review", subject="Pay invoice 4711?", body="**1,250.00 EUR** to Acme")
    review >> pay()
