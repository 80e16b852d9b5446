"""Read the rules of a serialized task: from its record, or from its template fields if it has none."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import msgspec

from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff.hitl.policy_fields import FIELDS
from airflow_handoff.hitl.task_rules import (
    RECORD_FIELD,
    RECORDED_ARGUMENTS,
    ROUTING_ARGUMENTS,
    TaskRules,
    build_task_rules,
)

#: The JSON of ``fail_on_reject`` and ``options_mapping`` in a plain task from before the record.
_EARLIER_ROUTING_FIELD = "_handoff_routing"


def merge_serialized_fields(task: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the fields of a serialized task as plain values, including the arguments of ``partial``."""
    fields: Mapping[str, Any] = strip_envelopes({**task, **(task.get("partial_kwargs") or {})})
    return fields


def find_record(fields: Mapping[str, Any]) -> str | None:
    """Return the text of a task's record, if it has one."""
    default_args = fields.get("default_args")
    holder = default_args if fields.get("_is_mapped") and isinstance(default_args, Mapping) else fields
    return holder.get(RECORD_FIELD)


def read_task_rules(fields: Mapping[str, Any]) -> TaskRules:
    """Return the rules of a task, given the result of :func:`merge_serialized_fields`.

    :raises FormatTooNew: If a later release wrote its record.
    """
    record = find_record(fields)
    rules = derive_task_rules(fields) if record is None else TaskRules.parse(record)
    if rules.kind is None and "reject_policy" in fields.get("template_fields", ()):  # Stored before 0.8.
        return msgspec.structs.replace(rules, kind="approval")
    return rules


def derive_task_rules(fields: Mapping[str, Any]) -> TaskRules:
    """Return the rules that the template fields reveal. Airflow may have cut them, or made them text."""
    policy = fields.get("policy")
    values = {**policy, **fields} if isinstance(policy, Mapping) else dict(fields)
    values |= json.loads(fields.get(_EARLIER_ROUTING_FIELD, "{}"))
    unknown = {name for name in RECORDED_ARGUMENTS if _is_computed(values.get(name))}
    if "distinct_from" in unknown:
        values["distinct_from"] = str(values["distinct_from"])
    if isinstance(policy, str):
        unknown |= set(FIELDS) - {"distinct_from"}
        # The repr of an ApprovalPolicy also has the fields that are not set.
        if "distinct_from" in policy and "distinct_from=None" not in policy:
            values["distinct_from"] = policy
            if "{" in policy or "XComArg" in policy:
                unknown.add("distinct_from")
    if _EARLIER_ROUTING_FIELD not in fields:  # A mapped task also lacks its default_args.
        unknown.update(ROUTING_ARGUMENTS)
    return build_task_rules(values, unknown)


def _is_computed(value: object) -> bool:
    return any(mark in str(value) for mark in ("{{", "{%", "{#", "XComArg", "DagParam", "'task_id'"))
