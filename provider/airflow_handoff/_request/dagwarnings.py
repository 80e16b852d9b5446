"""The findings that parsing also reports, as Python warnings.

Add new findings only to ``_lint/checks.py``, because a warning fails an import under ``-W error``.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff.findings import is_finding_ignored

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator


def describe_unmatched_items(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """The items of a mapped downstream task cannot be matched with those of a mapped approval."""
    from airflow_handoff._request.expansion import find_unmatched_tasks

    if not _can_skip(kind, operator_args) or not (names := find_unmatched_tasks(task)):
        return None
    return (
        f"The items of {', '.join(names)} cannot be matched with those of {task.task_id!r}, so a "
        "decision against one item skips all of them."
    )


def describe_rejected_items(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """A later mapped task also runs for the items that a mapped approval rejects."""
    if kind != "approval" or not _can_skip(kind, operator_args):
        return None
    if operator_args.get("on_reject") not in (None, "", "skip") or operator_args.get(
        "ignore_downstream_trigger_rules"
    ):
        return None
    from airflow_handoff._request.expansion import find_unprotected_tasks

    if not (names := find_unprotected_tasks(task)):
        return None
    return f"{', '.join(names)} also runs for the items that {task.task_id!r} rejects."


def describe_outlets(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """An approval has ``outlets``. It succeeds after a rejection too, and emits their asset events."""
    if kind != "approval" or not task.outlets or not _can_skip(kind, operator_args):
        return None
    return f"The approval {task.task_id!r} has outlets, and emits their asset events after a rejection too."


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
    """

    describe: Callable[[Operator, str, Mapping[str, Any]], str | None]
    remedy: str
    needs_mapped_task: bool = False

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
    ),
    "outlets-on-approval": ParseWarning(describe_outlets, "Move them to a downstream task."),
}


def build_warning(name: str, task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """Return a finding with its remedy, if it applies to a task that does not silence it."""
    warning = WARNINGS[name]
    message = warning.describe(task, kind, operator_args)
    dag = task.get_dag()
    parsed_task = dag.task_dict.get(task.task_id, task) if dag else task
    return f"{message} {warning.remedy}" if message and not is_finding_ignored(parsed_task, name) else None


def warn_about_task(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> None:
    """Attribute each warning to the Dag's file. These checks run after its code, so no frame refers to it."""
    dag = task.get_dag()
    filename = dag.fileloc if dag else __file__
    for name, warning in WARNINGS.items():
        if warning.applies_to(task) and (message := build_warning(name, task, kind, operator_args)):
            warnings.warn_explicit(f"Dag {task.dag_id!r}: {message}", UserWarning, filename, lineno=1)
