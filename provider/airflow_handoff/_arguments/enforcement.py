"""Enforce the arguments that a cluster policy sets, so that Dag code cannot override them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._arguments import computed_users, effective, mapping, rendering
from airflow_handoff._arguments.attributes import BaseHITLOperator
from airflow_handoff._arguments.effective import ENFORCED_ATTRIBUTE
from airflow_handoff._request import policy as policies
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy_fields import FIELDS, ApprovalPolicy

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context

    from airflow_handoff.compat.structure import Operator

_OPERATOR_MODULES = ("airflow_handoff.operators.hitl", "airflow_handoff.operators.summary")


def set_argument(task: Operator, name: str, value: Any) -> None:
    """Set an argument of a HITL task, whether it is mapped or not. This is meant for cluster policies.

    The value overrides the Dag's, a subclass's, and that of a ``Question`` or ``ask()``.

    :param name: One of Handoff's arguments. ``"policy"`` sets each field that *value* has.
    :param value: ``None`` removes a field of the policy.
    :raises InvalidQuestion: If the task has no such argument, or a field of the policy has the wrong type.
    """
    _check_argument_name(task, name)
    if name == "policy":
        policy = ApprovalPolicy(**value) if isinstance(value, Mapping) else value
        if not isinstance(policy, ApprovalPolicy):
            raise InvalidQuestion(f'"policy" must be an ApprovalPolicy, got {value!r}.')
        changes = policy.written()
    elif name == "callback_key":
        changes = {"approval_key": value}
    elif name == "comment" and not isinstance(value, str):
        changes = {name: "optional" if value else False}
    else:
        changes = {name: value}
    fields = {field: changes[field] for field in FIELDS if field in changes}
    policies.split_policy(policies.merge_policy(None, fields))  # Reports a wrong type now.
    _enforce_arguments(task, changes)
    mapping.add_dependencies(task)


def _check_argument_name(task: Operator, name: str) -> None:
    operator_class = effective.get_operator_class(task)
    names = effective.list_argument_names(operator_class) - set(getattr(operator_class, "FIXED_ARGS", ()))
    problem = f"Cannot set {name!r} on task {task.task_id!r}"
    if not any(cls.__module__ in _OPERATOR_MODULES for cls in operator_class.__mro__):
        raise InvalidQuestion(f"{problem}: it is not one of Handoff's HITL tasks.")
    if name in ("form", "params"):
        raise InvalidQuestion(f'{problem}. Assign the fields to its attribute "params" instead.')
    if name not in names:
        raise InvalidQuestion(
            f"{problem}: Handoff has no such argument{format_suggestion(name, names) or '.'}"
        )


def _enforce_arguments(task: Operator, changes: Mapping[str, Any]) -> None:
    vars(task)[ENFORCED_ATTRIBUTE] = {**vars(task).get(ENFORCED_ATTRIBUTE, {}), **changes}
    if not isinstance(task, MappedOperator):
        assign_arguments(task, changes)


def assign_arguments(task: BaseOperator, values: Mapping[str, Any]) -> None:
    """Store arguments as the constructor does, even if a subclass has an attribute of the same name."""
    for name, value in values.items():
        if isinstance(task, BaseHITLOperator):
            task._store_argument(name, value)
        else:
            setattr(task, name, value)


def inherit_arguments(instance: BaseOperator) -> None:
    """Give an instance what was set on its mapped task. Airflow passes only the constructor's arguments."""
    task = mapping.find_mapped_task(instance)
    if task is None:
        return
    names = effective.list_argument_names(task.operator_class)
    assign_arguments(instance, {name: value for name, value in vars(task).items() if name in names})
    if isinstance(instance, BaseHITLOperator):
        computed_users.remember_constructed_users(task, instance)
    enforced = dict(effective.get_enforced_arguments(task))
    if isinstance(instance, BaseHITLOperator) and _may_lower_hidden_quorum(task, instance):
        instance._update_execution(min_approvals=enforced["required_approvals"])
        enforced["required_approvals"] = effective.get_argument(instance, "required_approvals")
    _enforce_arguments(instance, enforced)


def _may_lower_hidden_quorum(task: MappedOperator, instance: BaseOperator) -> bool:
    """Return whether a subclass's constructor may ask for more approvers than the cluster policy saw."""
    name = "required_approvals"
    enforced = effective.get_enforced_arguments(task).get(name)
    constructed = effective.get_argument(instance, name)
    if not isinstance(enforced, int) or constructed is None:
        return False
    if isinstance(constructed, int) and constructed <= enforced:
        return False
    visible = effective.read_mapped_arguments(task, [name]).get(name)
    return not isinstance(visible, effective.Expanded) and visible != constructed


def restore_enforced_arguments(task: BaseHITLOperator, context: Context) -> None:
    """Set and render the values again before the task asks, because Dag code may have replaced them."""
    rendered = {}
    for name, value in vars(task).get(ENFORCED_ATTRIBUTE, {}).items():
        task._store_argument(name, value)
        rendered[name] = rendering.render_argument(task, name, value, context)
    task._update_execution(enforced_arguments=rendered)


def drop_enforced_arguments(task: Operator, overrides: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a ``Question`` that no cluster policy has set."""
    enforced = effective.get_enforced_arguments(task)
    return {name: value for name, value in overrides.items() if name not in enforced}
