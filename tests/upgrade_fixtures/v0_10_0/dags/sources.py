"""Reviews with a source, whose drafts release 0.10.0 has stored."""

from __future__ import annotations

import os

from airflow.sdk import DAG

from airflow_handoff.decorators import Question, task

COMPLAINT = "Order 4711 arrived on January 2 with a cracked shade."


def write_draft(text):
    """Stand in for a model, which gives another answer after the upgrade."""
    origin = "Recorded" if os.environ.get("RECORDING") else "New"
    return f"{origin}: {text}"


def crash_once(context):
    """Fail the task ``retried`` when it first resumes after the upgrade."""
    ti = context["ti"]
    if not os.environ.get("RECORDING") and ti.task_id == "retried" and ti.try_number == 1:
        raise RuntimeError("The worker has crashed.")


def rewrite_draft(context, comment):
    """Return no body, so that release has none in the second round."""
    return Question(result=write_draft(comment))


@task.approval(
    edit=True,
    required_approvals=2,
    revise=rewrite_draft,
    attachments={"complaint.txt": COMPLAINT},
    retries=1,
    retry_delay=0,
    pre_execute=crash_once,
)
def review() -> Question:
    """Send this reply?"""
    return Question(body=COMPLAINT, result=write_draft("We are sorry."))


with DAG("sources", schedule=None):
    for task_id in ("resumed", "retried", "revised"):
        review.override(task_id=task_id)()
