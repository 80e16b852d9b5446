"""Read what a subclass changes: ``params``, ``serialized_params``, and attributes named like arguments.

The standard operators keep their form in ``params``. Handoff keeps only the defaults there; see
:func:`airflow_handoff._request.parsing.arguments.build_default_params`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from airflow.sdk import Param, XComArg

from airflow_handoff._arguments.attributes import BaseHITLOperator
from airflow_handoff._arguments.effective import get_operator_class, read_arguments
from airflow_handoff._request.parsing import arguments
from airflow_handoff.compat.structure import ParamsDict
from airflow_handoff.hitl.policy_fields import ApprovalPolicy, Group
from airflow_handoff.hitl.question_parts import COMMENT, FormField, convert_schema_keys

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.compat import structure


#: The arguments that restrict a request if they are false.
_PERMISSIONS = ("allow_self_approval", "allow_delegation")


def read_form_from_params(
    task: BaseHITLOperator, context: Context, templated: Collection[str]
) -> dict[str, FormField]:
    """Return the form with the changes that Dag code has made to ``params`` since the constructor ran."""
    conf = getattr(context.get("dag_run"), "conf", None) or {}
    current_form = arguments.build_form_fields(task.params, task_param_names=task.form, dag=task.get_dag())
    form = {
        name: field
        for name, field in task.form.items()
        if name in current_form or name in templated or not field.has_default
    }
    for name, field in current_form.items():
        if name not in form or field.schema or field.description:
            form[name] = field
        # Airflow writes the run's conf to the params. The requester must not set the defaults of a form.
        elif field.has_default and not (name in conf and conf[name] == field.value):
            form[name] = replace(form[name], has_default=True, value=field.value)
    return form


def read_form_from_serialized_params(task: Any) -> dict[str, FormField]:
    """Return the form that ``serialized_params`` describes, while ``params`` has the complete fields."""
    defaults = task.params
    declared_form = task.form
    task.params = ParamsDict(
        {
            name: Param(form_field.value, form_field.description, schema=form_field.schema)
            for name, form_field in declared_form.items()
        }
    )
    try:
        row: Mapping[str, Any] = task.serialized_params
    finally:
        task.params = defaults
    form = {}
    for name, entry in row.items():
        if name == COMMENT and task.comment and name not in declared_form:
            continue
        # Up to Airflow 3.1.2, an entry is only the value.
        is_described = isinstance(entry, Mapping) and "value" in entry
        field = entry if is_described else {"value": entry}
        is_required = name in declared_form and not declared_form[name].has_default and field["value"] is None
        schema = convert_schema_keys(field.get("schema") or {})
        form[name] = FormField(
            name, schema, field.get("description"), has_default=not is_required, value=field["value"]
        )
    return form


def list_ignored_restrictions(task: structure.Operator) -> list[str]:
    """Return the attributes of a subclass that look like a restriction, but do not apply."""
    scopes: list[Mapping[str, Any]] = [vars(cls) for cls in get_operator_class(task).__mro__]
    candidates = [
        "required_approvals",
        *_PERMISSIONS,
        "distinct_from",
        "groups",
        "policy",
    ]
    if not task.is_mapped:
        scopes.insert(0, vars(task))
        candidates += ("assigned_users", "fail_on_reject")  # The constructor overwrites these.
    names = []
    for name in candidates:
        # The attribute may be a mixin's, and a property must not be called.
        value = next((scope[name] for scope in scopes if is_restriction(name, scope.get(name))), None)
        rules = value.written() if isinstance(value, ApprovalPolicy) else {name: value}
        if value is not None and read_arguments(task, rules) != rules:
            names.append(name)
    return names


def is_restricted(task: structure.Operator, name: str) -> bool:
    """Return whether the argument of this name restricts a request, or may once it is rendered."""
    if name == "policy":  # Another policy need not have the same rules.
        return False
    value = read_arguments(task, [name])[name]
    return value is not None and (is_restriction(name, value) or not arguments.is_literal(value))


def is_restriction(name: str, value: object) -> bool:
    """Return whether an argument with this value lets fewer users decide, or fewer tasks run."""
    if name == "required_approvals":
        return isinstance(value, str) or (isinstance(value, int) and value > 1)
    if name in _PERMISSIONS:
        return value is False
    if name in ("fail_on_reject", "ignore_downstream_trigger_rules"):
        return value is True
    if name in ("assigned_users", "distinct_from"):
        return isinstance(value, str | list | tuple | Mapping | XComArg) and bool(value)
    if name == "groups" and isinstance(value, Mapping):
        return bool(value) and all(isinstance(count, int) or count == "all" for count in value.values())
    items = value if isinstance(value, list | tuple) else [value]
    return name in ("groups", "policy") and any(isinstance(item, Group | ApprovalPolicy) for item in items)
