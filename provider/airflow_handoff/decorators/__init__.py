"""TaskFlow decorators for human-in-the-loop tasks.

Airflow registers them as ``@task.approval``, ``@task.hitl``, ``@task.hitl_entry``, ``@task.hitl_branch`` and
``@task.asking``. Dag files import ``Question``, ``ask`` and ``once`` from here; these are loaded lazily.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from airflow_handoff.operators.conversation import AskedAnswer, NotAsking, QuestionsChanged, ask, once
    from airflow_handoff.operators.taskflow import Question

__all__ = ["AskedAnswer", "NotAsking", "Question", "QuestionsChanged", "ask", "once"]


def __getattr__(name: str) -> Any:
    if name == "Question":
        from airflow_handoff.operators.taskflow import Question

        return Question
    if name in __all__:
        from airflow_handoff.operators import conversation

        return getattr(conversation, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
