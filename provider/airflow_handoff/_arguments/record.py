"""Write the record of a task's rules into its serialized Dag."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, cast

import msgspec
from airflow.sdk import XComArg

from airflow_handoff._arguments.effective import (
    Expanded,
    get_operator_class,
    list_possible_values,
    read_arguments,
)
from airflow_handoff._request.downstream.reports import find_reports
from airflow_handoff._request.parsing import dagchecks, dagwarnings
from airflow_handoff._request.parsing.arguments import is_literal, to_string_list
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff._schema import formats
from airflow_handoff.compat.structure import (
    MappedOperator,
    inherits_trigger_rule,
    list_expand_inputs,
    may_skip_one_path,
)
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.findings import is_finding_ignored
from airflow_handoff.hitl import task_rules
from airflow_handoff.hitl.policy_fields import BRANCH

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

RecordBuilder = Callable[["Operator"], task_rules.TaskRules]
#: The arguments with which a policy admits or excludes users.
_ELIGIBILITY_ARGUMENTS = ("allow_self_approval", "distinct_from", "escalation", "resolver")


def build_record(task: Operator) -> task_rules.TaskRules:
    """Return the record of the arguments that a task has now."""
    values = {}
    unknown = []
    operator_args = read_arguments(task)
    if hasattr(model := operator_args.get("payload_schema"), "model_json_schema"):  # From ``partial``.
        operator_args["payload_schema"] = cast("Any", model).model_json_schema()
    for name, value in operator_args.items():
        if name not in task_rules.RECORDED_ARGUMENTS:
            continue
        if not is_literal(list_nested_values(value)):
            unknown.append(name)
        if not isinstance(value, Expanded):
            values[name] = _convert_results_to_templates(value)
        elif name == "distinct_from":  # The tasks that any instance names.
            values[name] = list_nested_values(value.candidates)
    rules = task_rules.build_task_rules(values, unknown)
    rules = _add_item_order(rules, task)
    if is_finding_ignored(task, "uncorrected-input"):
        rules = msgspec.structs.replace(rules, keeps_totals=True)
    if "manual" in operator_args:
        rules = msgspec.structs.replace(rules, senders=_find_senders(task, operator_args))
    return add_structure(rules, task, cast("Any", get_operator_class(task)).kind, operator_args)


def _find_senders(task: Operator, operator_args: Mapping[str, Any]) -> task_rules.Senders | None:
    """Return who may answer a callback, if its literal arguments settle that."""
    from airflow_handoff._request.approvers import assignees

    manual = operator_args["manual"]
    users = operator_args["assigned_users"]
    if not isinstance(manual, bool | None):
        return None
    if not manual:
        return task_rules.Senders(manual=False)
    has_policy = any(operator_args[name] is not None for name in _ELIGIBILITY_ARGUMENTS)
    if has_policy or not is_literal(users) or _may_replace_users(task):
        return None
    try:
        references = assignees.parse_references(users)
    except InvalidQuestion:  # From a cluster policy. The task reports it.
        return None
    if any(getattr(reference, "kind", "email") != "email" for reference in references):
        return None
    listed = assignees.resolve_references(references, resolver=None)
    return task_rules.Senders(manual=True, assignees=tuple(sorted((user.id, user.name) for user in listed)))


def _may_replace_users(task: Operator) -> bool:
    """Return whether the Dag's own code runs in the task before it waits."""
    partial_kwargs = getattr(task, "partial_kwargs", {})
    hooks = (
        getattr(task, "_pre_execute_hook", None),
        partial_kwargs.get("pre_execute"),
        task.on_execute_callback,
    )
    return any(hooks) or not get_operator_class(task).__module__.startswith("airflow_handoff.")


def add_structure(
    rules: task_rules.TaskRules, task: Operator, kind: str, operator_args: Mapping[str, Any]
) -> task_rules.TaskRules:
    """Return the record with the kind of the task, and the tasks that its branches mean in this Dag."""
    if kind == "approval":
        rules = _add_rejection_rules(rules, task, operator_args)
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


def _add_rejection_rules(
    rules: task_rules.TaskRules, task: Operator, operator_args: Mapping[str, Any]
) -> task_rules.TaskRules:
    """Return the record with what a serialized Dag does not reveal about the effect of a rejection."""
    unstopped_ids = dagwarnings.list_unstopped_tasks(task, operator_args)
    rules = msgspec.structs.replace(
        rules,
        unstopped_tasks=tuple(unstopped_ids),
        reports=tuple(find_reports(task)),
        aligned_tasks=_list_aligned_tasks(task) if _list_inputs(task) else (),
        runs_rejected_items=is_finding_ignored(task, "runs-for-rejected-items"),
    )
    return _add_joins(rules, task)


def _list_aligned_tasks(task: Operator) -> tuple[str, ...]:
    from airflow_handoff._request.downstream import expansion  # Only mapped approvals need its imports.

    return tuple(expansion.list_aligned_tasks(task))


def build_summary_record(task: Operator) -> task_rules.TaskRules:
    """Return the record of a summary."""
    arguments = read_arguments(task, ("of", "on_reject"))
    unknown = [name for name, value in arguments.items() if not is_literal(value)]
    rules = task_rules.build_task_rules(arguments, unknown)
    names = to_string_list(arguments["of"] or ()) if is_literal(arguments["of"]) else []
    counted_ids = tuple(dagchecks.find_upstream_id(task, name) or name for name in names)
    reports = tuple(find_reports(task, counted_ids or task.upstream_task_ids))
    return _add_joins(msgspec.structs.replace(rules, counted_tasks=counted_ids, reports=reports), task)


def _add_joins(rules: task_rules.TaskRules, task: Operator) -> task_rules.TaskRules:
    """Return the record of an approval or a summary with what it knows about the joins after it."""
    dag = task.get_dag()
    tasks = dag.tasks if dag else []
    joins = [other for other in tasks if other.trigger_rule in task_rules.JOIN_RULES]
    if not joins:
        return rules
    downstream_ids = task.get_flat_relative_ids(upstream=False)
    joins = sorted((join for join in joins if join.task_id in downstream_ids), key=lambda join: join.task_id)
    after_skips = set[str]().union(
        *(other.get_flat_relative_ids(upstream=False) for other in tasks if may_skip_one_path(other))
    )
    intended = [join.task_id for join in joins if is_finding_ignored(join, "runs-after-rejection")]
    explained = [join.task_id for join in joins if join.task_id in after_skips or inherits_trigger_rule(join)]
    return msgspec.structs.replace(rules, intended_joins=tuple(intended), explained_joins=tuple(explained))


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
    if not isinstance(value, XComArg):
        return value
    return " ".join(
        f"{{{{ task_instance.xcom_pull(task_ids='{source.task_id}', key='{key}') }}}}"
        for source, key in value.iter_references()
    )


class _MappedRecord:
    """Becomes the record when Airflow serializes it as text, which is after the cluster policies."""

    def __init__(self, task: MappedOperator, build: RecordBuilder) -> None:
        self._task = task
        self._build = build

    def __str__(self) -> str:
        return self._build(self._task).serialize()


def attach_record(task: MappedOperator, build: RecordBuilder = build_record) -> None:
    """Give a mapped task its record. It has no custom fields, and its instances accept no extra argument."""
    default_args = task.partial_kwargs.get("default_args") or {}
    task.partial_kwargs["default_args"] = {
        **default_args,
        task_rules.RECORD_FIELD: _MappedRecord(task, build),
    }
