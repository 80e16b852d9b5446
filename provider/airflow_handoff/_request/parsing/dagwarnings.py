"""The findings that parsing also reports, as Python warnings.

Add new findings only to ``_checks/checks.py``, because a warning fails an import under ``-W error``.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from airflow_handoff.findings import is_finding_ignored

if TYPE_CHECKING:
    from airflow.sdk import DAG

    from airflow_handoff.compat.structure import Operator


def describe_unmatched_items(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """The items of a mapped downstream task cannot be matched with those of a mapped approval."""
    from airflow_handoff._request.downstream.expansion import find_unmatched_tasks

    if not _can_skip(kind, operator_args) or not (names := find_unmatched_tasks(task)):
        return None
    return (
        f"The items of {', '.join(names)} cannot be matched with those of {task.task_id!r}, so a "
        "decision against one item skips all of them."
    )


def describe_rejected_items(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """A later mapped task would also run for the items that a mapped approval rejects.

    A rejection therefore fails the approval, unless that task has ``none_failed``. One with ``all_done``
    runs, and is not reported.
    """
    if kind != "approval" or not (names := _list_tasks_for_rejected_items(task, operator_args)):
        return None
    if stopped_names := list_unstopped_tasks(task, operator_args):
        return (
            f"A rejection fails {task.task_id!r}, because {', '.join(stopped_names)} would also run for the "
            "rejected item."
        )
    return f"{', '.join(names)} also runs for the items that {task.task_id!r} rejects."


def list_unstopped_tasks(task: Operator, operator_args: Mapping[str, Any]) -> list[str]:
    """Return the tasks of ``runs-for-rejected-items`` that a rejection stops by failing the approval."""
    if not WARNINGS["runs-for-rejected-items"].applies_to(task):
        return []
    if is_finding_ignored(task, "runs-for-rejected-items"):
        return []
    names = _list_tasks_for_rejected_items(task, operator_args)
    return [name for name in names if cast("DAG", task.dag).task_dict[name].trigger_rule != "none_failed"]


def _list_tasks_for_rejected_items(task: Operator, operator_args: Mapping[str, Any]) -> list[str]:
    skips_children = operator_args.get("on_reject") in (None, "", "skip")
    if not skips_children or any(
        map(operator_args.get, ("fail_on_reject", "ignore_downstream_trigger_rules"))
    ):
        return []
    from airflow_handoff._request.downstream.expansion import find_tasks_for_rejected_items

    return find_tasks_for_rejected_items(task)


def describe_blocked_superseding(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """``supersede=True`` has no effect, because the Dag has ``max_active_runs=1``."""
    dag = task.get_dag()
    if operator_args.get("supersede") is not True or dag is None or dag.max_active_runs != 1:
        return None
    return (
        f"{task.task_id!r} has supersede=True, but with max_active_runs=1 no newer run can start "
        "while it waits."
    )


def _can_skip(kind: str, operator_args: Mapping[str, Any]) -> bool:
    skips_nothing = operator_args.get("fail_on_reject") or operator_args.get("on_reject") in (
        "fail",
        "continue",
    )
    return kind in ("approval", "branch") and not skips_nothing


class ParseWarning(NamedTuple):
    """One kind of finding.

    :param describe: Returns the message, given a task with its kind and its arguments.
    :param needs_mapped_task: Whether it is about the items of a mapped task.
    :param list_failing_tasks: Returns the tasks because of which it fails the task.
    """

    describe: Callable[[Operator, str, Mapping[str, Any]], str | None]
    remedy: str
    needs_mapped_task: bool = False
    list_failing_tasks: Callable[[Operator, Mapping[str, Any]], list[str]] = lambda _task, _arguments: []

    def applies_to(self, task: Operator) -> bool:
        """Return whether a task can have this finding."""
        return (
            not self.needs_mapped_task or task.is_mapped or task.get_closest_mapped_task_group() is not None
        )


WARNINGS = {
    "never-superseded": ParseWarning(describe_blocked_superseding, "Raise max_active_runs."),
    "unmatched-items": ParseWarning(
        describe_unmatched_items,
        "Expand over the same lists in the same order of arguments, or over the output of @task.approval.",
        needs_mapped_task=True,
    ),
    "runs-for-rejected-items": ParseWarning(
        describe_rejected_items,
        "Put the approval and all steps in one mapped task group with the default trigger rule, or expand "
        "each step over the output of the previous one.",
        needs_mapped_task=True,
        list_failing_tasks=list_unstopped_tasks,
    ),
}


def build_warning(name: str, task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """Return a finding with its remedy, if it applies to a task that does not silence it."""
    warning = WARNINGS[name]
    message = warning.describe(task, kind, operator_args)
    return f"{message} {warning.remedy}" if message and not is_finding_ignored(task, name) else None


def warn_about_task(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> None:
    """Attribute each warning to the Dag's file. These checks run after its code, so no frame refers to it."""
    dag = task.get_dag()
    filename = dag.fileloc if dag else __file__
    for name, warning in WARNINGS.items():
        if warning.applies_to(task) and (message := build_warning(name, task, kind, operator_args)):
            warnings.warn_explicit(f"Dag {task.dag_id!r}: {message}", UserWarning, filename, lineno=1)
