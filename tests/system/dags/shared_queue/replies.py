"""Mapped replies that a team corrects or sends back, with one and with two approvals."""

from __future__ import annotations

from airflow.sdk import DAG

from airflow_handoff.decorators import Question, task

LETTER = (
    "Dear {name},\n\nWe are sorry that your parcel arrived damaged on January 2. We have checked the photos, "
    "and will refund 20.50 EUR within five days. You can keep the lamp.\n\nKind regards,\nSupport"
)


def rewrite_reply(context, comment, review):
    """Stand in for a model."""
    return Question(result=f"{review.result}\n\nPS: {comment}")


for approvals in (1, 2):
    with DAG(f"replies_{approvals}"):

        @task.approval(edit=True, required_approvals=approvals, revise=rewrite_reply, max_rounds=3)
        def reply(name: str) -> str:
            """Send this reply?"""
            return LETTER.format(name=name)

        reply.expand(name=["Zoë", "Otto", "Mei"])
