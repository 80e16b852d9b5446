"""Treat a rejection as a request for changes, and review the next draft in the same task."""

from __future__ import annotations

from typing import Any

from airflow.sdk import dag, task

from airflow_handoff.operators.hitl import ApprovalOperator, Question


# [START revise]
def next_draft(context: Any, comment: str | None) -> Question:
    """Build a new draft from the reviewer's comment, for example with a language model."""
    return Question(
        subject="Send the new draft?",
        body=f"Dear customer, it arrives tomorrow. (Changed: {comment})",
        options=("Approve", "Reject"),
    )


# [END revise]


@dag(schedule=None, description="A rejection requests another draft.", tags=["handoff", "example"])
def policy_changes() -> None:
    # [START policy_changes]
    review = ApprovalOperator(
        task_id="review",
        subject="Send the draft?",
        body="Dear customer, it arrives some day.",
        revise=next_draft,
        max_rounds=3,
        comment="required_on_reject",
    )
    # [END policy_changes]

    @task
    def send() -> None:
        """Send the approved draft."""

    review >> send()


policy_changes()
