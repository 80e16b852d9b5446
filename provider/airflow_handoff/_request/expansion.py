"""Describe how the tasks of a parsed Dag are expanded."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow.sdk import XComArg

from airflow_handoff.compat.structure import MappedOperator, expand_inputs
from airflow_handoff.hitl import indexes
from airflow_handoff.hitl.indexes import Axis


def mapping_of(task: Any) -> indexes.Mapping:
    """Return the mapping of a task. The operator of a running mapped task is no longer the mapped one."""
    dag = task.get_dag()
    defined = dag.task_dict.get(task.task_id, task) if dag else task
    groups = [*defined.iter_mapped_task_groups()][::-1]
    expanded = (*groups, defined) if isinstance(defined, MappedOperator) else groups
    axes = tuple(_axis(value) for node in expanded for value in expand_inputs(node))
    return indexes.Mapping(
        task.task_id, tuple(group.group_id for group in groups), axes, defined.trigger_rule == "all_success"
    )


def _axis(value: Any) -> Axis:
    if isinstance(value, (list, tuple, Mapping)):
        return Axis(items=tuple(value))
    if not isinstance(value, XComArg):  # An argument of an enclosing mapped task group.
        return Axis()
    reference: Any = value
    if hasattr(reference, "arg"):  # map()
        return _axis(reference.arg)
    if hasattr(reference, "fillvalue"):  # zip()
        return Axis.zipped(map(_axis, reference.args))
    if hasattr(reference, "args"):  # concat()
        return Axis(parts=tuple(map(_axis, reference.args)))
    return Axis(frozenset({(reference.operator.task_id, reference.key)}))
