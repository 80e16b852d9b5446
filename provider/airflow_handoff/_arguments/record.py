"""Write the record of a task's rules into its serialized Dag."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, cast

import msgspec
from airflow.sdk import XComArg

from airflow_handoff._arguments.effective import (
    Expanded,
    get_operator_class,
    list_possible_values,
    read_arguments,
)
from airflow_handoff._request import dagchecks
from airflow_handoff._request.arguments import is_literal
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff._schema import formats
from airflow_handoff.compat.structure import MappedOperator, list_expand_inputs
from airflow_handoff.hitl import task_rules
from airflow_handoff.hitl.policy_fields import BRANCH

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator


def build_record(task: Operator) -> task_rules.TaskRules:
    """Return the record of the arguments that a task has now."""
    values = {}
    unknown = []
    xcom_sources: list[str] = []
    operator_args = read_arguments(task)
    for name, value in operator_args.items():
        if name in task_rules.RULE_ARGUMENTS:
            # A subclass may derive the rule from its own attribute of that name.
            xcom_sources += _find_xcom_templates([list_possible_values(value), vars(task).get(name)])
        if name not in task_rules.RECORDED_ARGUMENTS:
            continue
        if not is_literal(list_nested_values(value)):
            unknown.append(name)
        if not isinstance(value, Expanded):
            values[name] = _convert_results_to_templates(value)
        elif name == "distinct_from":  # The tasks that any instance names.
            values[name] = list_nested_values(value.candidates)
    rules = task_rules.build_task_rules(values, unknown, xcom_sources)
    rules = _add_item_order(rules, task)
    return add_structure(rules, task, cast("Any", get_operator_class(task)).kind, operator_args)


def add_structure(
    rules: task_rules.TaskRules, task: Operator, kind: str, operator_args: Mapping[str, Any]
) -> task_rules.TaskRules:
    """Return the record with the kind of the task, and the tasks that its branches mean in this Dag."""
    may_branch_on_reject = "on_reject" in rules.unknown or (rules.on_reject or "").startswith(BRANCH)
    if kind != "branch" and not may_branch_on_reject:
        return msgspec.structs.replace(rules, kind=kind)
    names = dagchecks.list_direct_branch_names(task)  # A computed name is probably one of these.
    find_tasks = dagchecks.find_downstream_by_name
    if kind == "branch":  # An option can also name a task further downstream.
        find_tasks = dagchecks.find_branch_tasks
        given = [list_possible_values(operator_args.get(name)) for name in ("options", "options_mapping")]
        names.update(name for name in list_nested_values(given) if isinstance(name, str))
    branch_tasks = tuple(
        (name, tuple(sorted(task_ids)))
        for name in sorted(names - task.downstream_task_ids)
        if (task_ids := find_tasks(task, name))
    )
    return msgspec.structs.replace(rules, kind=kind, branch_tasks=branch_tasks)


def _add_item_order(rules: task_rules.TaskRules, task: Operator) -> task_rules.TaskRules:
    """Return the record with the order of the literal items of a mapped task and its downstream tasks."""
    if not _list_inputs(task):
        return rules
    downstream = sorted(task.get_flat_relatives(upstream=False), key=lambda other: other.task_id)
    lists = []
    dictionaries = []
    for mapped_task in (task, *downstream):
        for value in _list_inputs(mapped_task):
            if isinstance(value, Mapping):
                dictionaries.append((mapped_task.task_id, tuple(map(str, value))))
            elif isinstance(value, list | tuple):
                lists.append([_list_sortable_texts(item) for item in value])
    if lists:
        digest = hashlib.sha256(json.dumps(lists).encode()).hexdigest()[:16]
        rules = msgspec.structs.replace(rules, item_order=digest)
    if dictionaries:
        expanded_keys = task_rules.ExpandedKeys(formats.EXPANDED_KEYS.version, tuple(dictionaries))
        rules = msgspec.structs.replace(rules, expanded_keys=expanded_keys)
    return rules


def _list_inputs(task: Operator) -> list[Any]:
    """Return what a task and its mapped task groups expand over."""
    mapped_nodes: list[object] = list(task.iter_mapped_task_groups())
    if isinstance(task, MappedOperator):
        mapped_nodes.append(task)
    return [value for node in mapped_nodes for value in list_expand_inputs(node)]


def _list_sortable_texts(item: object) -> list[str]:
    """Return the parts of an item by which Airflow's hash sorts. It takes some dictionaries for tasks."""
    if isinstance(item, Mapping):
        item = item.get("task_id")
    parts = item if isinstance(item, list | tuple) else [item]
    return [str(part) for part in parts if isinstance(part, str | int)]


def _convert_results_to_templates(value: object) -> object:
    if isinstance(value, list | tuple):
        return [_convert_results_to_templates(item) for item in value]
    return " ".join(_find_xcom_templates(value)) if isinstance(value, XComArg) else value


def _find_xcom_templates(argument: object) -> Iterator[str]:
    """Yield each template that reads an XCom, and an equivalent template for each result of a task."""
    values = list_nested_values(argument)
    yield from (value for value in values if isinstance(value, str) and "xcom" in value.lower())
    for source, key in XComArg.iter_xcom_references(values):
        yield f"{{{{ task_instance.xcom_pull(task_ids='{source.task_id}', key='{key}') }}}}"


class _MappedRecord:
    """Becomes the record when Airflow serializes it as text, which is after the cluster policies."""

    def __init__(self, task: MappedOperator) -> None:
        self._task = task

    def __str__(self) -> str:
        return build_record(self._task).serialize()


def attach_record(task: MappedOperator) -> None:
    """Give a mapped task its record. It has no custom fields, and its instances accept no extra argument."""
    default_args = task.partial_kwargs.get("default_args") or {}
    task.partial_kwargs["default_args"] = {**default_args, task_rules.RECORD_FIELD: _MappedRecord(task)}
