"""Reviews of a text that release 0.9.0 has taken to their second round."""

from __future__ import annotations

import os

from airflow.sdk import DAG

from airflow_handoff.decorators import Question, task

DRAFT = "Bonjour\u00a0! \r\nWe refund 20 EUR to your card, and will send a new shade tomorrow morning. ❤️\r\n"


def crash_once(context):
    """Fail the task ``retried`` when it first resumes after the upgrade."""
    ti = context["ti"]
    if not os.environ.get("RECORDING") and ti.task_id == "retried" and ti.try_number == 1:
        raise RuntimeError("The worker has crashed.")


def append_comment(context, comment):
    """Repeat itself, because that release keeps no drafts."""
    return Question(result=DRAFT + comment)


@task.approval(
    edit=True, required_approvals=2, revise=append_comment, retries=1, retry_delay=0, pre_execute=crash_once
)
def review() -> Question:
    """Send this reply?"""
    return Question(result=DRAFT, before="Bonjour")


with DAG("rounds", schedule=None):
    for task_id in ("resumed", "retried", "revised"):
        review.override(task_id=task_id)()
