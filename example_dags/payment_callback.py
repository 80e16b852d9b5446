"""Wait for a payment service's callback, and request a review if the payment fails."""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import dag, task

from airflow_handoff.operators.callback import ExternalCallbackOperator

PAYMENT = {"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}}


@dag(schedule=None, description="Wait for a callback from another system.", tags=["handoff", "example"])
def payment_callback() -> None:
    # [START payment_callback]
    paid = ExternalCallbackOperator(
        task_id="paid",
        subject="The payment of {{ run_id }}",
        payload_schema=PAYMENT,
        response_timeout=timedelta(days=1),
        on_fatal="hitl_escalate",
    )
    # [END payment_callback]

    @task
    def book(payment: dict) -> str:
        """Book the payment from the callback's payload."""
        return f"booked {payment.get('id', 'nothing')}"

    book(paid.output)


payment_callback()
