"""One task for each outcome of an external callback."""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, task

from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator

SCHEMA = {"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}}

with DAG("callbacks_flows", schedule=None, start_date=datetime(2026, 1, 1, tzinfo=UTC)):
    paid = ExternalCallbackOperator(
        task_id="paid",
        callback_key="payment",
        subject="Payment of {{ run_id }}",
        payload_schema=SCHEMA,
        response_timeout=timedelta(seconds=45),
    )
    approved = ExternalCallbackOperator(task_id="approved", on_fatal="hitl_escalate", escalate_to=["alice"])
    rejected = ExternalCallbackOperator(task_id="rejected", on_fatal="hitl_escalate")
    skipped = ExternalCallbackOperator(task_id="skipped", on_fatal="skip")
    failed = ExternalCallbackOperator(task_id="failed", on_fatal="fail", retries=2)
    by_hand = ExternalCallbackOperator(task_id="by_hand", manual=True)
    # Its 45 seconds begin when the test does.
    begin = ApprovalOperator(task_id="begin", subject="Order?")
    begin >> paid
    hold = ApprovalOperator(task_id="hold", subject="Begin?")
    early = ExternalCallbackOperator(task_id="early", payload_schema=SCHEMA)
    hold >> early

    @task
    def start(**context):
        """Publish the callback URL before the task waits. Only the external system gets the secret."""
        secret = early.callback_secret(context)
        return {"url": early.callback_url(context), "digest": hashlib.sha256(secret.encode()).hexdigest()}

    @task
    def by_template(secret: str):
        """Get the secret out of a template."""
        return hashlib.sha256(secret.encode()).hexdigest()

    @task
    def book(payment: dict):
        """Use the payload."""
        return payment["id"]

    start()
    by_template("{{ macros.handoff.callback_secret(ti, 'early') }}")
    book(paid.output)
