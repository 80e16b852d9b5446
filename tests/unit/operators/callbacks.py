"""Start a callback task, and post to it."""

from __future__ import annotations

from typing import Any

from airflow.sdk import DAG
from dev.harness import build_event

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.operators.callback import ExternalCallbackOperator


def waits(**arguments: Any) -> ExternalCallbackOperator:
    """A task that waits for a callback."""
    with DAG("d", schedule=None):
        return ExternalCallbackOperator(task_id="paid", **arguments)


def posted(status: str, payload: Any) -> dict[str, Any]:
    """The event that a post resumes the task with."""
    by = {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    return {**build_event(callback.RECEIVED, status=status, payload=payload), "responded_by_user": by}
