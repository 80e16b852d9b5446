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
    text = f"Dear Kim,\n\nWe are sorry about order 4471. We will refund 30 EUR in {randint(2, 30)} days."
    model = TestModel(custom_output_text=text)
    return Agent(model, instructions="Write a short reply to the customer.").run_sync(prompt).output


def rewrite_reply(context: Context, comment: str | None, review: Review) -> Question:
    """Give the model the complaint, its draft with the reviewers' edits, and their comments."""
    complaint = review.arguments["complaint"]
    feedback = "\n".join(f"Round {item.round}: {item.text}" for item in review.comments)
    prompt = f"Complaint:\n{complaint}\n\nRewrite this reply:\n{review.result}\n\nFeedback:\n{feedback}"
    return Question(result=write_reply(prompt))


@dag(schedule=None, description="A model rewrites a reply until it is approved.", tags=["handoff", "example"])
def support_reply() -> None:
    @task
    def fetch_complaint() -> str:
        return (
            "Subject: Order 4471 arrived damaged\n\nHello,\n\n"
            "I ordered two boxes of 15 glasses at 3 EUR a glass. Both boxes were crushed on the way, "
            "and I cannot use any of the glasses.\n\nPlease refund 2*15*3 = 90 EUR.\n\nKim Larsen"
        )

    @task.approval(
        edit=True,
        required_approvals=2,
        revise=rewrite_reply,
        max_rounds=3,
        comment="required_on_reject",
        retries=3,
        retry_delay=timedelta(seconds=30),
    )
    def reply(complaint: str) -> Question:
        """Send this reply to the customer?"""
        return Question(result=write_reply(complaint), attachments={"complaint.txt": complaint})

    @task
    def send(text: str) -> str:
        return text

    send(reply(fetch_complaint()))


support_reply()
# [END support_reply]
