"""The arguments of a mapped HITL task, for which Airflow creates no operator until an instance runs."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Collection, Iterator, Mapping
from itertools import islice, product
from typing import Any

from airflow.sdk import BaseOperator, XComArg

from airflow_handoff._request import arguments, dagchecks
from airflow_handoff._request import policy as policies
from airflow_handoff.compat.structure import MappedOperator, is_default_execution_timeout
from airflow_handoff.hitl.policy import FIELDS, ApprovalPolicy

UNKNOWN = object()
#: The mapped arguments that affect parse-time validation.
CHECKED_ARGUMENTS = (
    *arguments.CHECKED_ARGUMENTS,
    "params",
    "options_mapping",
    "policy",
    "fail_on_reject",
    *FIELDS,
)
#: The maximum number of instances to validate.
MAX_CHECKED_INSTANCES = 10_000
#: The attribute of a mapped task that has the ``execution_timeout`` which its Dag has passed.
_PASSED_TIMEOUT = "_handoff_execution_timeout"


def iter_instance_arguments(
    partial_kwargs: Mapping[str, Any], mapped: Any, names: Collection[str], *, final: bool = True
) -> Iterator[dict[str, Any]]:
    """Yield the arguments of each mapped instance, with ``UNKNOWN`` for run-time values.

    :param partial_kwargs: The arguments of ``partial``.
    :param mapped: The arguments of ``expand`` by name, or the argument of ``expand_kwargs``.
    :param names: The relevant arguments. Instances that differ only in other arguments are yielded once.
    :param final: Whether mapped arguments are unable to override *partial_kwargs*.
    """
    if isinstance(mapped, Mapping):
        common_kwargs = {**partial_kwargs, **dict.fromkeys(mapped, UNKNOWN)}
        lists = {
            name: value
            for name, value in mapped.items()
            if name in names and isinstance(value, (list, tuple))
        }
        for values in islice(product(*lists.values()), MAX_CHECKED_INSTANCES):
            yield {**common_kwargs, **dict(zip(lists, values, strict=True))}
    elif isinstance(mapped, (list, tuple)):
        yield from (
            {**partial_kwargs, **item} for item in mapped[:MAX_CHECKED_INSTANCES] if isinstance(item, Mapping)
        )
    elif final:
        yield dict(partial_kwargs)


def check_known_arguments(kind: str, operator_args: Mapping[str, Any]) -> None:
    """Validate the literal arguments of an instance that are known so far."""
    params = operator_args.get("params")
    form = arguments.build_form_fields(params) if isinstance(params, Mapping) else {}
    policy = operator_args.get("policy")
    policy_arguments = {name: operator_args[name] for name in FIELDS if name in operator_args}
    is_policy_unknown = policy is UNKNOWN or UNKNOWN in policy_arguments.values()
    merged_policy = None
    if not is_policy_unknown:
        merged_policy = policies.build_policy(policies.merge_policy(policy, policy_arguments), comment=None)
    arguments.check_literals(kind, operator_args, form, merged_policy, final=not is_policy_unknown)


def add_prerequisites(
    kind: str, operator_args: Mapping[str, Any], partial_kwargs: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the arguments of ``partial``, with those from ``default_args`` that others may require."""
    names = ["response_timeout", "resolver", "revise"]
    if kind != "entry":  # An entry has defaults of its own.
        names.append("defaults")
    merged_args = merge_default_args(partial_kwargs["dag"], partial_kwargs["task_group"], operator_args)
    return {name: merged_args[name] for name in names if name in merged_args} | dict(operator_args)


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


def keep_default_args(operator_class: type, partial_kwargs: dict[str, Any], default_args: Any) -> None:
    """Pass a task's own ``default_args`` to its instances. Airflow keeps only those of ``BaseOperator``."""
    names = list_argument_names(operator_class, include_subclasses=True)
    if kept := {name: value for name, value in (default_args or {}).items() if name in names}:
        partial_kwargs["default_args"] = kept


def merge_default_args(dag: Any, task_group: Any, operator_args: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of ``partial`` with the ``default_args`` that its instances will have."""
    default_args: dict[str, Any] = {}
    for source in (dag, task_group):
        default_args.update(getattr(source, "default_args", None) or {})
    return {**default_args, **(operator_args.get("default_args") or {}), **operator_args}


def finish_mapped_task(task: MappedOperator) -> None:
    """Do what the constructor does for a plain task. The Dag is complete, and no cluster policy has run."""
    operator_args = merge_default_args(task.dag, task.task_group, task.partial_kwargs)
    policy = operator_args.get("policy")
    if isinstance(policy, ApprovalPolicy):
        operator_args.update(policy.written())
    XComArg.apply_upstream_relationship(task, [operator_args.get(name) for name in FIELDS])
    dagchecks.warn_about_superseding(task, operator_args.get("supersede"))
    vars(task).setdefault(_PASSED_TIMEOUT, task.partial_kwargs.get("execution_timeout"))


def find_mapped_task(instance: BaseOperator) -> MappedOperator | None:
    """Return the mapped task for which Airflow is creating this operator, if any."""
    dag = instance.get_dag()
    task = dag.task_dict.get(instance.task_id) if dag else None
    return task if isinstance(task, MappedOperator) else None


def read_assigned_arguments(task: MappedOperator) -> dict[str, Any]:
    """Return the arguments that were set as attributes of a mapped task, as by a cluster policy."""
    names = list_argument_names(task.operator_class)
    return {name: value for name, value in vars(task).items() if name in names}


def get_passed_execution_timeout(instance: BaseOperator) -> Any:
    """Return the ``execution_timeout`` that the Dag has passed, unlike a default or a cluster policy's."""
    timeout = instance.execution_timeout
    if (task := find_mapped_task(instance)) is not None:
        timeout = vars(task).get(_PASSED_TIMEOUT, timeout)
    return None if is_default_execution_timeout(timeout) else timeout


def get_argument(task: Any, name: str) -> Any:
    """Return an argument of a HITL task, whether it is mapped or not. This is meant for cluster policies.

    :returns: ``None`` if it is not set. If it can differ between the instances of a mapped task, what
        was passed to ``expand`` or ``expand_kwargs``.
    """
    if not isinstance(task, MappedOperator):
        return getattr(task, name, None)
    if name in vars(task):
        return vars(task)[name]
    if (value := _get_field(vars(task), name)) is not None:
        return value
    mapped: Any = task.expand_input.value
    # With strict=True, the default of expand_kwargs, an instance that repeats an argument of partial fails.
    is_fixed = name in task.partial_kwargs and getattr(task, "_disallow_kwargs_override", False)
    if not is_fixed and _may_expand_argument(mapped, name):
        return mapped
    return _get_field(merge_default_args(task.dag, task.task_group, task.partial_kwargs), name)


def _may_expand_argument(mapped: Any, name: str) -> bool:
    if isinstance(mapped, Mapping):
        return name in mapped or (name in FIELDS and "policy" in mapped)
    if isinstance(mapped, list | tuple):
        return any(_may_expand_argument(instance, name) for instance in mapped)
    return True  # The result of another task.


def _get_field(operator_args: Mapping[str, Any], name: str) -> Any:
    value = operator_args.get(name)
    if value is None and name in FIELDS:
        return getattr(operator_args.get("policy"), name, None)
    return value
