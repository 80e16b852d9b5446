"""Distinguish a literal empty list of users, which means anyone, from one that a run has computed."""

from __future__ import annotations

from collections.abc import Mapping, Sized
from typing import Any

from airflow_handoff._arguments import effective, rendering
from airflow_handoff._arguments.attributes import BaseHITLOperator
from airflow_handoff._request.parsing.arguments import is_literal
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.hitl.policy_fields import USER_LISTS


def is_nobody(users: object) -> bool:
    """Return whether a value names no user. Without native rendering, Jinja writes ``None`` as text."""
    if isinstance(users, str):
        return users in ("", "None")
    if isinstance(users, list | tuple):
        return all(map(is_nobody, users))
    return rendering.is_nothing(users) or (isinstance(users, Sized) and len(users) == 0)


def remember_constructed_users(task: MappedOperator, instance: BaseHITLOperator) -> None:
    """Record the users with which Airflow has created an instance of a mapped task.

    In ``expand_kwargs``, ``None`` means "not given", so it does not replace the users of ``default_args``.
    """
    declared = effective.read_mapped_arguments(task, USER_LISTS)
    constructed = {}
    for name in effective.list_argument_names(type(instance)).intersection(USER_LISTS):
        if getattr(instance, name) is None and _is_from_expand_kwargs(declared.get(name)):
            setattr(instance, name, declared[name].candidates[-1])
        constructed[name] = getattr(instance, name)
    instance._update_execution(constructed_users=constructed)


def find_missing_users(task: BaseHITLOperator, operator_args: Mapping[str, Any]) -> frozenset[str]:
    """Return the lists of users for which the run has computed nobody."""
    return frozenset(
        name
        for name in USER_LISTS
        if name in operator_args
        and is_nobody(operator_args[name])
        and not _is_written_in_dag(task, name, operator_args[name])
    )


def _is_written_in_dag(task: BaseHITLOperator, name: str, value: object) -> bool:
    if value is None and getattr(task, "current_request", None) is not None:
        return True  # A subclass asks again, and the attribute shows the unrestricted request before.
    dag = task.get_dag()
    parsed_task = dag.task_dict.get(task.task_id, task) if dag else task  # Airflow runs a copy of it.
    declared = effective.read_arguments(parsed_task, [name])[name]
    if name in effective.get_enforced_arguments(parsed_task):
        return is_literal(declared)
    constructed = task._execution.constructed_users
    if constructed is None:
        return value is declared and is_literal(declared)
    if value is not constructed[name]:
        return False
    is_omitted = value is None and _is_from_expand_kwargs(declared)
    return is_omitted or is_literal(effective.list_possible_values(declared))


def _is_from_expand_kwargs(declared: object) -> bool:
    return isinstance(declared, effective.Expanded) and not isinstance(declared.expand_input, Mapping)
