"""Send reminders, escalate to other approvers, and reject the request after a day."""

from __future__ import annotations

import logging
from datetime import timedelta
from typing import Any

from airflow.sdk import dag, task

from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep


def notifier(context: Any) -> None:
    """Log the event. A real notifier would send a message."""
    event = context.get("handoff", {"event": "asked"})["event"]
    logging.getLogger(__name__).info("%s: %s", event, context["task"].subject)


@dag(schedule=None, description="Remind, escalate, and reject after a day.", tags=["handoff", "example"])
def policy_escalation() -> None:
    # [START policy_escalation]
    decide = ApprovalOperator(
        task_id="decide",
        subject="Restart the warehouse?",
        assigned_users=["ada"],
        notifiers=notifier,
        remind_after=timedelta(hours=1),
        remind_every=timedelta(hours=2),
        escalation=[
            EscalationStep(after=timedelta(hours=4), users=["bob"]),
            EscalationStep(after=timedelta(hours=8), users=["cleo"], exclusive=True),
        ],
        response_timeout=timedelta(days=1),
        on_timeout="reject",
        answered_notifiers=notifier,
        timeout_notifiers=notifier,
    )
    # [END policy_escalation]

    @task
    def restart() -> None:
        """Run only after an approval."""

    decide >> restart()


policy_escalation()
