"""Write the record of a task's rules into its serialized Dag."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from airflow.sdk import XComArg

from airflow_handoff._arguments.effective import Expanded, list_possible_values, read_arguments
from airflow_handoff._request.arguments import is_literal
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff.hitl import task_rules

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import MappedOperator, Operator


def build_record(task: Operator) -> task_rules.TaskRules:
    """Return the record of the arguments that a task has now."""
    values = {}
    unknown = []
    xcom_sources: list[str] = []
    for name, value in read_arguments(task).items():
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
    return task_rules.build_task_rules(values, unknown, xcom_sources)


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
