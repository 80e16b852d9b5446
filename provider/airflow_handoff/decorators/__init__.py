"""TaskFlow decorators for human-in-the-loop tasks.

Airflow registers them as ``@task.approval``, ``@task.hitl``, ``@task.hitl_entry``, ``@task.hitl_branch`` and
``@task.asking``. Dag files import ``Question``, ``ask`` and ``once`` from here; these are loaded lazily.

``task`` is Airflow's own object, with types that let an editor check the arguments of these decorators.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from airflow_handoff._kinds.computed import Question
    from airflow_handoff._kinds.replaying import NotAsking, QuestionsChanged
    from airflow_handoff.compat.taskflow import TaskDecoratorCollection
    from airflow_handoff.decorators import human, runtime
    from airflow_handoff.hitl.rounds import Review, ReviewComment
    from airflow_handoff.operators.conversation import AskedAnswer, ask, once

    class _Decorators(TaskDecoratorCollection):
        approval = human.approval
        asking = human.asking
        hitl = human.hitl
        hitl_branch = human.hitl_branch
        hitl_entry = human.hitl_entry
        runtime = staticmethod(runtime.runtime)

    task: _Decorators

__all__ = [
    "AskedAnswer",
    "NotAsking",
    "Question",
    "QuestionsChanged",
    "Review",
    "ReviewComment",
    "ask",
    "once",
    "task",
]
#: The module of each of these names.
_MODULES = {
    "AskedAnswer": "airflow_handoff.operators.conversation",
    "NotAsking": "airflow_handoff._kinds.replaying",
    "Question": "airflow_handoff._kinds.computed",
    "QuestionsChanged": "airflow_handoff._kinds.replaying",
    "Review": "airflow_handoff.hitl.rounds",
    "ReviewComment": "airflow_handoff.hitl.rounds",
    "ask": "airflow_handoff.operators.conversation",
    "once": "airflow_handoff.operators.conversation",
    "task": "airflow.sdk",
}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(_MODULES[name]), name)
