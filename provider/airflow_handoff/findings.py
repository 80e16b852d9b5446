"""Silence the findings of ``handoff check`` that are intended."""

from __future__ import annotations

from typing import Any, TypeVar

__all__ = ["ignore_findings"]

_Task = TypeVar("_Task")
_ATTRIBUTE = "_handoff_ignored_findings"


def ignore_findings(task: _Task, *names: str) -> _Task:
    """Silence findings for one task, in ``handoff check``, in tests and in logs.

    If a finding would fail a task, this also lets the Dag run as it is written.

    :param task: An operator of any provider, or the result of calling a decorated function.
    :param names: The names of the findings, such as ``"runs-after-rejection"``.
    :returns: *task*, so that the call can be part of a chain.
    :raises TypeError: If *task* is not a task of a Dag.
    """
    operator = task if hasattr(task, "task_id") else getattr(task, "operator", None)
    if operator is None:
        raise TypeError(
            "ignore_findings expects an operator or the result of calling a decorated function, got "
            f"{type(task).__name__}."
        )
    vars(operator)[_ATTRIBUTE] = (*vars(operator).get(_ATTRIBUTE, ()), *names)
    return task


def is_finding_ignored(task: Any, name: str) -> bool:
    """Return whether a finding is silenced for an operator, or for the mapped task that has created it."""
    dag = task.get_dag()
    parsed_task = dag.task_dict.get(task.task_id, task) if dag else task
    return name in vars(parsed_task).get(_ATTRIBUTE, ())
