"""Describe how the tasks of a parsed Dag are expanded."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Any

from airflow.sdk import XComArg

from airflow_handoff.compat.structure import MappedOperator, inherits_trigger_rule, list_expand_inputs
from airflow_handoff.hitl.guards import indexes
from airflow_handoff.hitl.guards.indexes import Axis
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS


def build_task_mapping(task: Any) -> indexes.TaskMapping:
    """Return the mapping of a task. The operator of a running mapped task is no longer the mapped one."""
    dag = task.get_dag()
    parsed_task = dag.task_dict.get(task.task_id, task) if dag else task
    groups = [*parsed_task.iter_mapped_task_groups()][::-1]
    mapped_nodes = list(groups)
    if isinstance(parsed_task, MappedOperator):
        mapped_nodes.append(parsed_task)
    axes = tuple(_build_axis(value) for node in mapped_nodes for value in list_expand_inputs(node))
    return indexes.TaskMapping(
        task.task_id,
        tuple(group.group_id for group in groups),
        axes,
        needs_all=parsed_task.trigger_rule == "all_success",
    )


def build_index_matcher(task: Any) -> indexes.IndexMatcher:
    """Return the matcher of a deciding task."""
    dag = task.get_dag()
    operator = task.operator_class if isinstance(task, MappedOperator) else task
    downstream_ids = set()
    if task.downstream_task_ids:  # The task may not belong to a Dag.
        downstream_ids = task.get_flat_relative_ids(upstream=False)
    return indexes.IndexMatcher(
        build_task_mapping(task),
        downstream_ids,
        functools.cache(lambda name: build_task_mapping(dag.task_dict[name])),
        withholds=getattr(operator, "_withholds", False),
    )


def list_aligned_tasks(task: Any) -> list[str]:
    """Return the downstream tasks outside its group that have the indexes of a mapped task in every run."""
    matches = build_index_matcher(task).match_items().same
    return sorted(name for name, tasks_to_count in matches.items() if not tasks_to_count)


def find_unmatched_tasks(task: Any) -> list[str]:
    """Return the downstream tasks in which a decision against one item of *task* skips every item."""
    matcher = build_index_matcher(task)
    if not matcher.decider.axes:
        return []
    items = matcher.match_items()
    children = task.downstream_task_ids
    absent = matcher.find_absent_tasks(children, has_result=not matcher.withholds)

    def is_unmatched(downstream_task: Any) -> bool:
        mapping = matcher.get_mapping(downstream_task.task_id)
        if not mapping.axes or downstream_task.is_teardown or mapping.has_same_groups(matcher.decider):
            return False
        is_in_doubt = (
            downstream_task.task_id in items.related and downstream_task.trigger_rule in NEED_ONE_SUCCESS
        )
        return (downstream_task.task_id in children or is_in_doubt) and downstream_task.task_id not in {
            *items.same,
            *absent,
        }

    return sorted(name for name in matcher.downstream if is_unmatched(task.dag.task_dict[name]))


def find_tasks_for_rejected_items(task: Any) -> list[str]:
    """Return the mapped tasks further downstream that still run for an item that *task* rejects.

    A trigger rule such as ``all_done`` says that the author wants this, so those tasks are not included.
    """
    matcher = build_index_matcher(task)
    if not matcher.decider.axes:
        return []
    items = matcher.match_items()
    absent = matcher.find_absent_tasks(matcher.downstream, has_result=not matcher.withholds)

    @functools.cache
    def ignores_rejection(name: str) -> bool:
        """Return whether a task runs as if the rejected item had never been there."""
        if name in absent:  # It has instances only for the approved items, so none of them is skipped.
            return True
        step = task.dag.task_dict[name]
        has_own_rule = step.trigger_rule != "all_success" and not inherits_trigger_rule(step)
        if name in task.downstream_task_ids or has_own_rule:
            return False
        return all(map(ignores_rejection, step.upstream_task_ids & set(matcher.downstream)))

    def runs_for_rejected(downstream_task: Any) -> bool:
        mapping = matcher.get_mapping(downstream_task.task_id)
        if not mapping.axes or downstream_task.is_teardown:
            return False
        parents = downstream_task.upstream_task_ids & set(matcher.downstream)
        rule = downstream_task.trigger_rule
        is_related = downstream_task.task_id in items.related or downstream_task.task_id in items.same
        has_mapped_parent = any(matcher.get_mapping(parent_id).axes for parent_id in parents)
        if rule in NEED_ONE_SUCCESS and has_mapped_parent:
            return not is_related and not mapping.shares_group_with(matcher.decider)
        if rule == "none_failed":
            return has_mapped_parent or is_related
        return (
            rule in ("all_success", *NEED_ONE_SUCCESS) and is_related and all(map(ignores_rejection, parents))
        )

    candidates = set(matcher.downstream) - task.downstream_task_ids - absent
    return sorted(name for name in candidates if runs_for_rejected(task.dag.task_dict[name]))


def _build_axis(value: Any) -> Axis:
    if isinstance(value, (list, tuple, Mapping)):
        return Axis(items=tuple(value))
    if not isinstance(value, XComArg):  # An argument of an enclosing mapped task group.
        return Axis()
    reference: Any = value
    if hasattr(reference, "arg"):  # map()
        return _build_axis(reference.arg)
    if hasattr(reference, "fillvalue"):  # zip()
        return Axis.from_zip(map(_build_axis, reference.args))
    if hasattr(reference, "args"):  # concat()
        return Axis(parts=tuple(map(_build_axis, reference.args)))
    return Axis(frozenset({(reference.operator.task_id, reference.key)}))
