"""The source code of minimal Dags with an approval."""

from __future__ import annotations

DECORATED_APPROVAL = r'''
from airflow.sdk import dag
from airflow_handoff.decorators import Question, task


def rewrite(context, comment, review):
    return Question(result="Dear Kim,\n\nWe will refund 90 EUR.")


@dag(schedule=None)
def support_reply():
    @task.approval(
        edit=True, required_approvals=2, revise=rewrite, max_rounds=3, comment="required_on_reject"
    )
    def review(complaint: str) -> Question:
        """Send this reply to the customer?"""
        draft = "Dear Kim,\n\nWe will refund 30 EUR."
        return Question(result=draft, attachments={"complaint.txt": complaint})

    @task
    def send(reply: str): ...

    send(review("Subject: Order 4471 arrived damaged ..."))


support_reply()
'''
