"""A Dag that does not use Handoff, but comes close to what it looks for."""

from airflow.providers.standard.operators.hitl import HITLOperator
from airflow.sdk import DAG, BaseOperator, task


class Ticket(BaseOperator):
    """Has the template field that Handoff's operators have, and fails so that a user can mark it."""

    template_fields = ("approval_key",)
    approval_key = "T-1"

    def execute(self, context):
        """Fail."""
        raise ValueError("No ticket.")


with DAG("lookalikes"):

    @task
    def same_xcom_keys(ti=None) -> list:
        """Use the XCom keys that Handoff's tasks use."""
        ti.xcom_push("handoff", {"outcome": "approved", "kind": "approval"})
        ti.xcom_push("handoff_note", "to the night shift")
        ti.xcom_push("handoff_attempts", 2)
        return [ti.xcom_pull(task_ids=ti.task_id, key=key) for key in ("handoff", "handoff_attempts")]

    same_xcom_keys()
    Ticket(task_id="ticket")
    HITLOperator(
        task_id="asked_twice",
        subject="Attempt {{ ti.try_number }}",
        options=["Yes", "No"],
        assigned_users=[{"id": "alice", "name": "alice"}, {"id": "unknown", "name": "unknown"}],
    )
