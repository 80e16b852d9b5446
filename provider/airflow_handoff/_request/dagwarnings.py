"""The findings that parsing also reports, as Python warnings.

Add new findings only to ``_lint/checks.py``, because a warning fails an import under ``-W error``.
"""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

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


#: The function and the remedy of each finding.
WARNINGS = {
    "never-superseded": (describe_blocked_superseding, "Raise max_active_runs."),
    "unmatched-items": (
        describe_unmatched_items,
        "Expand over the same lists in the same order of arguments, or over the output of @task.approval.",
    ),
    "runs-for-rejected-items": (
        describe_rejected_items,
        "Put the approval and all steps in one mapped task group with the default trigger rule, or expand "
        "each step over the output of the previous one.",
    ),
    "outlets-on-approval": (describe_outlets, "Move them to a downstream task."),
}


def build_warning(name: str, task: Operator, kind: str, operator_args: Mapping[str, Any]) -> str | None:
    """Return a finding with its remedy, if it applies to a task that does not silence it."""
    describe, remedy = WARNINGS[name]
    message = describe(task, kind, operator_args)
    dag = task.get_dag()
    parsed_task = dag.task_dict.get(task.task_id, task) if dag else task
    return f"{message} {remedy}" if message and not is_finding_ignored(parsed_task, name) else None


def warn_about_task(task: Operator, kind: str, operator_args: Mapping[str, Any]) -> None:
    """Attribute each warning to the Dag's file. These checks run after its code, so no frame refers to it."""
    dag = task.get_dag()
    filename = dag.fileloc if dag else __file__
    is_mapped = task.is_mapped or task.get_closest_mapped_task_group() is not None
    for name in WARNINGS:
        if name.endswith("-items") and not is_mapped:
            continue
        if message := build_warning(name, task, kind, operator_args):
            warnings.warn_explicit(f"Dag {task.dag_id!r}: {message}", UserWarning, filename, lineno=1)
