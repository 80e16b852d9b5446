"""Requests that produce every traced event.

All user-provided text contains the word MARKER.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, Param

from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, HITLOperator

#: Before Airflow 3.4, an overloaded scheduler can fail a task whose timer fires right after it suspends.
DELAY = timedelta(seconds=45)


def note(context):
    """Write a notifier's input to the task log."""
    print("NOTIFIED", context.get("handoff", {}).get("event", "asked"))  # noqa: T201


with DAG("telemetry_events", schedule=None, start_date=datetime(2026, 1, 1, tzinfo=UTC)):
    gate = ApprovalOperator(
        task_id="gate",
        subject="MARKER subject",
        body="MARKER body",
        params={"field": Param("MARKER default", type="string", maxLength=40, description="MARKER")},
        assigned_users=["alice"],
        required_approvals=2,
        escalation=EscalationStep(after=DELAY, users=["bob"]),
        comment="optional",
        notifiers=note,
    )
    # A separate task, because the reminder is skipped if an escalation is due at the same time.
    ApprovalOperator(
        task_id="slow",
        subject="MARKER slow",
        assigned_users=["alice"],
        remind_after=DELAY,
        notifiers=note,
    )
    HITLOperator(
        task_id="late",
        subject="MARKER late",
        options=["MARKER one", "MARKER two"],
        defaults=["MARKER one"],
        response_timeout=DELAY,
    )
    ExternalCallbackOperator(task_id="paid", subject="MARKER callback", payload_schema={"type": "string"})
    ExternalCallbackOperator(task_id="lost", on_fatal="skip")
    gate >> ExternalCallbackOperator(task_id="early")
