"""Check and prepare a mapped HITL task, for which Airflow creates no operator until an instance runs."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import islice, product
from typing import TYPE_CHECKING, Any

from airflow.sdk import BaseOperator, XComArg

from airflow_handoff._arguments import spelling
from airflow_handoff._arguments.effective import (
    PASSED_TIMEOUT_ATTRIBUTE,
    flatten_arguments,
    list_argument_names,
    list_possible_values,
    merge_default_args,
    read_arguments,
)
from airflow_handoff._request import policy as policies
from airflow_handoff._request.parsing import arguments, literals
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.hitl.policy_fields import FIELDS

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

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
    literals.check_literals(kind, operator_args, form, merged_policy, final=not is_policy_unknown)


def add_prerequisites(
    kind: str, operator_args: Mapping[str, Any], partial_kwargs: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the arguments of ``partial``, with those from ``default_args`` that others may require."""
    names = ["response_timeout", "resolver", "revise"]
    if kind != "entry":  # An entry has defaults of its own.
        names.append("defaults")
    merged_args = merge_default_args(partial_kwargs["dag"], partial_kwargs["task_group"], operator_args)
    inherited = {name: merged_args[name] for name in names if name in merged_args}
    # These can make a quorum reachable. Each instance validates them.
    inherited |= {name: UNKNOWN for name in ("assigned_users", "groups", "escalation") if name in merged_args}
    has_timeout_action = flatten_arguments(operator_args).get("on_timeout") is not None
    if has_timeout_action and merged_args.get("execution_timeout") is not None:
        inherited.setdefault("response_timeout", UNKNOWN)
    return inherited | dict(operator_args)


def keep_default_args(
    operator_class: type, partial_kwargs: dict[str, Any], default_args: Mapping[str, Any] | None
) -> None:
    """Pass a task's own ``default_args`` to its instances. Airflow keeps only those of ``BaseOperator``.

    Misspelled names are kept too, so that the task can report them.
    """
    names = list_argument_names(operator_class, include_subclasses=True)
    kept = {
        name: value
        for name, value in (default_args or {}).items()
        if name in names or spelling.find_meant_argument(operator_class, name, names)
    }
    if kept:
        partial_kwargs["default_args"] = kept


def finish_mapped_task(task: MappedOperator) -> None:
    """Do what the constructor does for a plain task. The Dag is complete, and no cluster policy has run."""
    add_dependencies(task)
    vars(task).setdefault(PASSED_TIMEOUT_ATTRIBUTE, task.partial_kwargs.get("execution_timeout"))


def add_dependencies(task: Operator) -> None:
    """Make a task depend on the tasks whose results are its arguments. Airflow sees only some of them."""
    names = {*FIELDS, *task.template_fields} - {"policy"}
    values = [list_possible_values(value) for name, value in read_arguments(task).items() if name in names]
    references = XComArg.iter_xcom_references(policies.list_nested_values(values))
    source_ids = {source.task_id for source, _ in references} - task.upstream_task_ids
    dag = task.get_dag()
    if dag is None or not source_ids:
        return
    # Airflow has already checked for cycles. In the default_args of a task group, a source is a copy.
    for source_id in source_ids - {task.task_id} - task.get_flat_relative_ids(upstream=False):
        task.set_upstream(dag.get_task(source_id))


def find_mapped_task(instance: BaseOperator) -> MappedOperator | None:
    """Return the mapped task for which Airflow is creating this operator, if any."""
    dag = instance.get_dag()
    task = dag.task_dict.get(instance.task_id) if dag else None
    return task if isinstance(task, MappedOperator) else None
