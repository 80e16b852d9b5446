"""Checks of how tasks read the XComs of a request: by templates, which create no edge, and by keys."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from airflow_handoff._checks import tasks, templates
from airflow_handoff._checks.tasks import Problems, RequestTask
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.hitl.policy_fields import FIELDS

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.compat.structure import Operator


def find_unconnected_templates(request: RequestTask) -> Problems:
    """A template of a request, or one that reads its answer, pulls from a task that is not upstream."""
    for source_id in _list_unconnected_sources(request.task, _list_templates(request)):
        if source_id in request.dag.task_dict:
            yield request.task, _describe_missing_edge(source_id, request.task_id)
        elif suggestion := _suggest_task(request, source_id):
            yield request.task, f"{request.task_id} pulls from {source_id!r}, which is not a task{suggestion}"


def find_templates_before_answers(dag: CheckedDag) -> Problems:
    """Like :func:`find_unconnected_templates`, for the other tasks."""
    for task, request_id in list_unconnected_pullers(dag):
        yield task, _describe_missing_edge(request_id, task.task_id)


def list_unconnected_pullers(dag: CheckedDag) -> list[tuple[Operator, str]]:
    """Return each task whose template reads an answer without waiting for it, with the ID of the request."""
    request_ids = {request.task_id for request in dag.requests}
    return [
        (task, source_id)
        for task, value in dag.inputs
        if request_ids and isinstance(value, str)
        for source_id in _list_unconnected_sources(task, [value])
        if source_id in request_ids
    ]


def find_key_chains(dag: CheckedDag) -> Problems:
    """Two keys follow each other in a reference of Airflow's own, which keeps only the last one.

    That is the ``output`` of a mapped or a standard operator. Only ``handoff check`` finds this.
    """
    for task, first, second in dag.key_chains:
        if tasks.is_request(task):
            yield (
                task,
                f'Airflow reads ["{first}"]["{second}"] of {task.task_id} as ["{second}"], because it keeps '
                "only the last key.",
            )


def _list_templates(request: RequestTask) -> list[object]:
    """Return the values that a request renders, including the defaults of its form."""
    values = tasks.list_inputs(request.task)
    if not request.is_standard:
        values += [
            value for name in FIELDS if request.arguments.get(name) for value in request.list_values(name)
        ]
        values += [field.value for field in getattr(request.instance, "form", {}).values()]
    return values


def _list_unconnected_sources(task: Operator, values: Iterable[object]) -> list[str]:
    """Return the tasks from which templates pull, and which neither precede nor follow this task."""
    dag = task.get_dag()
    source_ids = {name for value in values if dag for name in templates.find_pulls(dag, value).task_ids}
    source_ids -= {task.task_id, *task.upstream_task_ids}
    if source_ids:
        source_ids -= task.get_flat_relative_ids(upstream=True) | task.get_flat_relative_ids(upstream=False)
    return sorted(source_ids)


def _describe_missing_edge(source_id: str, task_id: str) -> str:
    return f"{task_id} pulls from {source_id} without waiting for it: `{source_id} >> {task_id}` is missing."


def _suggest_task(request: RequestTask, name: str) -> str:
    """Suggest a task for a name that is misspelled, or lacks the ID of its task group."""
    task_ids = request.dag.task_dict.keys() - {request.task_id}
    in_groups = [task_id for task_id in task_ids if task_id.endswith(f".{name}")]
    return format_suggestion(name, in_groups, cutoff=0) or format_suggestion(name, task_ids, cutoff=0.8)
