"""The arguments that apply to a plain or mapped HITL task.

The first of these that sets an argument wins:

1. ``set_argument``.
2. An assignment to an attribute of the task.
3. ``expand`` or ``expand_kwargs``.
4. The constructor or ``partial``.
5. The ``default_args`` of the task, of its task group, and of its Dag.

At each level, a field of the policy can be given directly or in ``policy``. When the task runs, a
``Question`` or ``ask()`` comes between the first two.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

import msgspec
from airflow.sdk import BaseOperator

from airflow_handoff._arguments.attributes import BaseHITLOperator
from airflow_handoff._request.policy import is_templated_field
from airflow_handoff.compat.structure import (
    MappedOperator,
    can_override_partial,
    is_default_execution_timeout,
)
from airflow_handoff.hitl.policy_fields import FIELDS, ApprovalPolicy

if TYPE_CHECKING:
    from airflow.sdk import DAG, TaskGroup

    from airflow_handoff.compat.structure import Operator

#: The attribute of a task that has the values from ``set_argument``, by name.
ENFORCED_ATTRIBUTE = "_handoff_enforced"
#: The attribute of a mapped task that has the ``execution_timeout`` which its Dag has passed.
PASSED_TIMEOUT_ATTRIBUTE = "_handoff_execution_timeout"


class Expanded(msgspec.Struct, frozen=True):
    """An argument that can differ between the instances of a mapped task.

    :param expand_input: What was passed to ``expand`` or ``expand_kwargs``.
    :param candidates: The values that instances can have, and the results of tasks that provide them.
    """

    expand_input: object
    candidates: list[object]


def read_arguments(task: Operator, names: Collection[str] | None = None) -> dict[str, Any]:
    """Return the arguments that apply to a task. Templates are rendered only once it runs.

    :param names: Defaults to all of Handoff's arguments.
    :returns: Each value, ``None`` if it is not set, or :class:`Expanded`.
    """
    if names is None:
        names = list_argument_names(get_operator_class(task))
    if isinstance(task, MappedOperator):
        values = read_mapped_arguments(task, names)
    else:  # The constructor and the attributes have applied the order.
        values = {name: _read_attribute(task, name) for name in names}
    values |= get_enforced_arguments(task)
    return {name: values.get(name) for name in names}


def get_argument(task: Operator, name: str) -> Any:
    """Return the argument that applies to a HITL task, whether it is mapped or not.

    :returns: ``None`` if it is not set. If it can differ between the instances of a mapped task, what
        was passed to ``expand`` or ``expand_kwargs``.
    """
    if name == "callback_key" and hasattr(get_operator_class(task), name):
        name = "approval_key"
    value = read_arguments(task, [name])[name]
    return value.expand_input if isinstance(value, Expanded) else value


def list_possible_values(value: object) -> list[object]:
    """Return what a value of :func:`read_arguments` can be for any instance."""
    return value.candidates if isinstance(value, Expanded) else [value]


def get_enforced_arguments(task: Operator) -> Mapping[str, Any]:
    """Return the values from ``set_argument``, which are rendered once the task asks."""
    if isinstance(task, BaseHITLOperator) and task._execution.enforced_arguments is not None:
        return task._execution.enforced_arguments
    enforced: Mapping[str, Any] = vars(task).get(ENFORCED_ATTRIBUTE, {})
    return enforced


def get_operator_class(task: Operator) -> type:
    """Return the class of a plain task, or of the instances of a mapped one."""
    return task.operator_class if isinstance(task, MappedOperator) else type(task)


@functools.cache
def list_argument_names(operator_class: type, *, include_subclasses: bool = False) -> frozenset[str]:
    """Return the names of the arguments that Handoff's constructors add to those of ``BaseOperator``.

    :param include_subclasses: Whether to add those of other constructors.
    """
    names: set[str] = set()
    for cls in operator_class.__mro__:
        is_wanted = include_subclasses or cls.__module__.startswith("airflow_handoff.")
        if is_wanted and "__init__" in vars(cls):
            names.update(inspect.signature(vars(cls)["__init__"]).parameters)
    return frozenset(names - {*inspect.signature(BaseOperator.__init__).parameters, "python_callable"})


def merge_default_args(
    dag: DAG | None, task_group: TaskGroup | None, operator_args: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the arguments of ``partial`` with the ``default_args`` that its instances will have."""
    default_args: dict[str, Any] = {}
    for source in (dag, task_group):
        default_args.update(getattr(source, "default_args", None) or {})
    return {**default_args, **(operator_args.get("default_args") or {}), **operator_args}


def flatten_arguments(operator_args: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments with those that ``policy`` and ``callback_key`` stand for."""
    policy = operator_args.get("policy")
    implied = policy.written() if isinstance(policy, ApprovalPolicy) else {}
    if operator_args.get("callback_key") is not None:
        implied["approval_key"] = operator_args["callback_key"]
    missing = {name: value for name, value in implied.items() if operator_args.get(name) is None}
    return {**operator_args, **missing}


def _read_attribute(task: Operator, name: str) -> Any:
    """Return an argument of a plain task. A subclass may have its own attribute of that name."""
    if isinstance(task, BaseHITLOperator):
        if name == "comment":
            return task._get_comment_mode() or task.comment
        if name in FIELDS:
            return task._policy_arguments.get_field(name)
        if name == "attachments" and not task._has_attachments:
            return None
    return getattr(task, name, None)


def read_mapped_arguments(task: MappedOperator, names: Collection[str]) -> dict[str, Any]:
    """Return the arguments of a mapped task, without those from ``set_argument``."""
    values = flatten_arguments(merge_default_args(task.dag, task.task_group, task.partial_kwargs))
    if values.get("response_timeout") is None:  # The constructor of each instance does the same.
        values["response_timeout"] = get_passed_execution_timeout(task)
    expand_input = task.expand_input.value
    fixed_args = {} if can_override_partial(task) else flatten_arguments(task.partial_kwargs)
    for name, candidates in _list_candidates(expand_input, names).items():
        if name not in fixed_args:
            values[name] = Expanded(expand_input, [*candidates, values.get(name)])
    for name, value in vars(task).items():
        if name == "policy" and isinstance(value, Mapping):  # It replaces all templated fields.
            replaced_names = [field for field in FIELDS if is_templated_field(field, values.get(field))]
            values |= {field: value.get(field) for field in replaced_names}
        values |= flatten_arguments({name: value})
    for name in getattr(task.operator_class, "FIXED_ARGS", ()):
        values.pop(name, None)  # In default_args, these are meant for other operators.
    return values


def get_passed_execution_timeout(task: Operator) -> Any:
    """Return the ``execution_timeout`` that the Dag has passed, unlike a default or a cluster policy's."""
    timeout = vars(task).get(PASSED_TIMEOUT_ATTRIBUTE, task.execution_timeout)
    return None if is_default_execution_timeout(timeout) else timeout


def _list_candidates(expand_input: object, names: Collection[str]) -> dict[str, list[object]]:
    """Return what the input of ``expand`` or ``expand_kwargs`` can give each argument."""
    candidates: dict[str, list[object]] = {}
    instances = expand_input if isinstance(expand_input, list | tuple) else [expand_input]
    for instance in instances:
        # The result of another task can set any argument.
        instance_args = instance if isinstance(instance, Mapping) else dict.fromkeys(names, instance)
        if "policy" in instance_args:
            for name in FIELDS:
                candidates.setdefault(name, []).append(_select_field(instance_args["policy"], name))
        for name, value in flatten_arguments(instance_args).items():
            candidates.setdefault(name, []).append(value)
    return candidates


def _select_field(policies: object, name: str) -> object:
    """Return a field of one or more policies. The result of a task stands for each of its fields."""
    if isinstance(policies, list | tuple):
        return [_select_field(policy, name) for policy in policies]
    return getattr(policies, name) if isinstance(policies, ApprovalPolicy) else policies
