"""Have a language model rewrite a reply until two reviewers approve it. Requires pydantic-ai-slim."""

from __future__ import annotations

from datetime import timedelta
from random import randint

from airflow.sdk import Context, dag

from airflow_handoff.decorators import Question, Review, task


# [START support_reply]
def write_reply(prompt: str) -> str:
    """Call the model."""
    from pydantic_ai import Agent
    from pydantic_ai.models.test import TestModel

    # The test model needs no API key. Replace it with the name of your model.
    days = randint(2, 30)
    model = TestModel(custom_output_text=f"We are sorry about your parcel. Expect a refund in {days} days.")
    return Agent(model, instructions="Write a short reply to the customer.").run_sync(prompt).output


def rewrite_reply(context: Context, comment: str | None, review: Review) -> Question:
    """Give the model its draft with the reviewers' edits, and everything that they have said."""
    feedback = "\n".join(f"Round {item.round}, {item.by}: {item.text}" for item in review.comments)
    return Question(result=write_reply(f"Rewrite this reply:\n{review.result}\n\nFeedback:\n{feedback}"))


@dag(schedule=None, description="A model rewrites a reply until it is approved.", tags=["handoff", "example"])
def support_reply() -> None:
    @task.approval(
        edit=True,
        required_approvals=2,
        revise=rewrite_reply,
        max_rounds=3,
        comment="required_on_reject",
        retries=3,
        retry_delay=timedelta(seconds=30),
    )
    def reply(complaint: str) -> str:
        """Send this reply to the customer?"""
        return write_reply(complaint)

    @task
    def send(text: str) -> str:
        return text

    send(reply("My parcel arrived damaged."))


support_reply()
# [END support_reply]
