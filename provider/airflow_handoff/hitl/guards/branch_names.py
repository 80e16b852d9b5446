"""Look up the tasks that the name of a branch means, in a serialized task."""

from __future__ import annotations

from collections.abc import Collection

from airflow_handoff.hitl.task_rules import TaskRules


def find_branch_tasks(task_id: str, children: Collection[str], rules: TaskRules, name: str) -> list[str]:
    """Return the tasks that an option or ``on_reject`` names, or none if the record does not say.

    :param children: The direct downstream tasks.
    :param rules: The record of the serialized task. That of an open request has no names.
    """
    if name in children:
        return [name]
    if rules.branch_tasks is None:
        return _match_by_prefix(task_id, children, name)
    return list(dict(rules.branch_tasks).get(name, ()))


def _match_by_prefix(task_id: str, children: Collection[str], name: str) -> list[str]:
    """Read a task that was stored before 0.8, on the assumption that each task group prefixes its tasks."""
    group_ids = task_id.split(".")[:-1]
    for depth in (0, *range(len(group_ids), 0, -1)):
        candidate = ".".join([*group_ids[:depth], name])
        if candidate in children:
            return [candidate]
        if members := [child for child in children if child.startswith(f"{candidate}.")]:
            return members
    return []
