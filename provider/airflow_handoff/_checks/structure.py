"""Build the guards' graph from a parsed Dag.

Airflow's serializer takes longer than importing the Dag, so this writes only the fields that the graph reads.
It also presents the standard provider's HITL tasks as Handoff's, whose routing is the same.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import msgspec
from airflow.sdk import TaskGroup, XComArg

from airflow_handoff._arguments import effective, record
from airflow_handoff._checks.tasks import RequestTask, predict_timeout_action
from airflow_handoff._request.parsing.arguments import is_literal
from airflow_handoff.compat.structure import MappedOperator, is_loop, is_mapped_group, list_expand_inputs
from airflow_handoff.hitl import task_rules
from airflow_handoff.hitl.guards.graph import Graph

if TYPE_CHECKING:
    from airflow.sdk import DAG

    from airflow_handoff.compat.structure import Operator


def build_graph(dag: DAG, requests: Iterable[RequestTask]) -> Graph:
    """Return the graph of a Dag that has these HITL tasks."""
    tasks = {task.task_id: _describe_task(task) for task in dag.tasks}
    for request in requests:
        tasks[request.task_id] |= _describe_request(request)
    return Graph(
        {"dag_id": dag.dag_id, "tasks": list(tasks.values()), "task_group": _describe_group(dag.task_group)}
    )


def _describe_task(task: Operator) -> dict[str, Any]:
    fields = {
        **_describe_class(effective.get_operator_class(task)),
        "task_id": task.task_id,
        "downstream_task_ids": task.downstream_task_ids,
        "trigger_rule": getattr(task.trigger_rule, "value", task.trigger_rule),
        "is_setup": task.is_setup,
        "is_teardown": task.is_teardown,
        "_is_empty": task.inherits_from_empty_operator,
        "outlets": bool(task.outlets),
    }
    if hasattr(effective.get_operator_class(task), "_approval_summary"):
        fields[task_rules.RECORD_FIELD] = record.build_summary_record(task).serialize()
    if isinstance(task, MappedOperator):
        fields |= {"_is_mapped": True, "_expand_input_attr": "input", "input": _describe_expand_input(task)}
    return fields


@functools.lru_cache(maxsize=1024)
def _describe_class(operator_class: type) -> dict[str, Any]:
    """Describe a subclass as its base class, by which the guards tell a branch from a short circuit."""
    base = next(
        cls for cls in operator_class.__mro__ if cls.__module__.startswith(("airflow.", "airflow_handoff."))
    )
    can_skip = any(cls.__name__ == "SkipMixin" for cls in operator_class.__mro__)
    is_unknown = can_skip and getattr(base, "inherits_from_skipmixin", None) is not True
    module = operator_class.__module__ if is_unknown else base.__module__
    return {"task_type": base.__name__, "_task_module": module, "_can_skip_downstream": can_skip}


def _describe_request(request: RequestTask) -> dict[str, Any]:
    values = {name: request.arguments.get(name) for name in task_rules.ROUTING_ARGUMENTS}
    unknown = [name for name, value in values.items() if request.has_custom_routing or not is_literal(value)]
    rules = task_rules.build_task_rules(values, unknown)
    rules = record.add_structure(rules, request.task, request.kind, request.arguments)
    if request.is_standard:  # Its rejection never fails because of a later task.
        downstream_ids = tuple(request.task.get_flat_relative_ids(upstream=False))
        rules = msgspec.structs.replace(rules, unstopped_tasks=(), reports=(), intended_joins=downstream_ids)
    timeout = predict_timeout_action(request)
    can_end_unanswered = request.kind == "callback" or (timeout and not timeout.options)
    return {
        "template_fields": ["approval_key", "assigned_users", "policy"],
        "response_timeout": can_end_unanswered or None,
        "_operator_name": request.task.operator_name,
        task_rules.RECORD_FIELD: rules.serialize(),
    }


def _describe_group(group: TaskGroup) -> dict[str, Any]:
    children = {
        name: ("taskgroup", _describe_group(child)) if isinstance(child, TaskGroup) else ("operator", name)
        for name, child in group.children.items()
    }
    expand_input = _describe_expand_input(group) if is_mapped_group(group) else None
    return {"children": children, "expand_input": expand_input, "loop": is_loop(group)}


def _describe_expand_input(node: MappedOperator | TaskGroup) -> dict[str, Any]:
    lists = {}
    for position, value in enumerate(list_expand_inputs(node)):
        references = value.iter_references() if isinstance(value, XComArg) else ()
        xcoms = [{"task_id": source.task_id, "key": key} for source, key in references]
        lists[str(position)] = {"__type": "xcomref", "__var": {"args": xcoms}}
    return {"value": lists}
