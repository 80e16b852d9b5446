"""Checks of how a request is connected to other tasks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from airflow.sdk import BaseOperator

from airflow_handoff._arguments.effective import get_enforced_arguments, get_operator_class
from airflow_handoff._checks import pulls, tasks
from airflow_handoff._checks.tasks import Problems, RequestTask
from airflow_handoff._request.parsing import dagchecks
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.compat.structure import MappedOperator

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.compat.structure import Operator


def find_missing_outputs(dag: CheckedDag) -> Problems:
    """A task takes a HITL operator instead of its output, as in ``pay(approve)``, which creates no edge.

    Unless it is before or after the request, that task fails.
    """
    for task, request in _list_unconnected_readers(dag):
        is_standard = not hasattr(get_operator_class(request), "_policy_arguments")
        reason = f"because it takes the operator {request.task_id} itself"
        if is_standard:
            yield task, f"{task.task_id} does not wait for {request.task_id}, {reason}."
        else:
            yield task, tasks.Failure(f"{task.task_id} will fail, {reason}.")


def _list_unconnected_readers(dag: CheckedDag) -> list[tuple[Operator, Operator]]:
    return [
        (task, value)
        for task, value in dag.inputs
        if isinstance(value, (BaseOperator, MappedOperator))
        and tasks.get_request_kind(get_operator_class(value)) not in (None, "callback")
        and dagchecks.runs_beside(task, value)
    ]


def find_idle_approvals(dag: CheckedDag) -> Problems:
    """An approval holds back no work, while other tasks run beside it. A final sign-off is no finding."""
    leaves = [request for request in dag.requests if _is_final(request)]
    if not leaves:
        return
    reviewed_ids = {name for request in leaves for name in request.task.get_flat_relative_ids(upstream=True)}
    other_ids = [
        task.task_id
        for task in dag.tasks
        if task.task_id not in reviewed_ids and tasks.does_work(task) and not tasks.is_request(task)
    ]
    reported_ids = {request.task_id for _, request in _list_unconnected_readers(dag)}
    reported_ids.update(request_id for _, request_id in pulls.list_unconnected_pullers(dag))
    for request in leaves:
        if request.kind == "approval" and request.task_id not in reported_ids:
            yield from _report_idle_approval(request, other_ids)


def _is_final(request: RequestTask) -> bool:
    """Return whether only tasks that mark the end, report or clean up come after a request."""
    if any(map(tasks.does_work, request.task.downstream_list)):
        return False
    return not any(
        tasks.does_work(task)
        or task.outlets
        or tasks.is_request(task)
        or tasks.may_read_output(task, request.task_id)
        for task in request.task.get_flat_relatives(upstream=False)
    )


def _report_idle_approval(request: RequestTask, other_ids: list[str]) -> Problems:
    children = request.task.downstream_list
    # A child that does not also wait for the other tasks may be a placeholder for the approved work.
    for child in children:
        joined_ids = child.get_flat_relative_ids(upstream=True)
        other_ids = [name for name in other_ids if name in joined_ids]
    if other_ids:
        child_names = abbreviate_names(sorted(request.task.downstream_task_ids), 3)
        reason = f"is followed only by {child_names}" if children else "has no downstream task"
        names = abbreviate_names(other_ids, 3)
        yield request.task, f"{request.task_id} {reason}, so it does not hold back {names}."


def find_constant_conditions(request: RequestTask) -> Problems:
    """``approve_if`` is ``True`` and the Dag has an unconnected task, as after ``risk() != "high"``.

    The task fails instead of approving.
    """
    if request.arguments.get("approve_if") is not True or "approve_if" in get_enforced_arguments(
        request.task
    ):
        return
    unused = (task for task in request.dag.tasks if not (task.downstream_task_ids or tasks.is_request(task)))
    if names := [task.task_id for task in unused if _is_only_called(task, request)]:
        unused_names = abbreviate_names(names, 3)
        yield (
            request.task,
            f"{request.task_id} would never ask: approve_if is True, and nothing reads {unused_names}.",
        )


def _is_only_called(task: Operator, request: RequestTask) -> bool:
    """Return whether a task has no edges, except from inputs that it shares with the request."""
    shared_ids = tasks.find_source_ids(tasks.list_inputs(task)) & request.task.upstream_task_ids
    return task.upstream_task_ids <= shared_ids


def find_triggered_children(request: RequestTask) -> Problems:
    """A task after an approval has ``start_from_trigger``, so the start check does not see its trigger."""
    if request.kind in ("approval", "branch"):
        yield from _find_triggered_tasks(request.task.downstream_list)


def find_triggered_descendants(dag: CheckedDag) -> Problems:
    """Like :func:`find_triggered_children`, for tasks at any distance."""
    approval_ids = {request.task_id for request in dag.requests if request.kind in ("approval", "branch")}
    for task, sentence in _find_triggered_tasks(dag.tasks):
        if approval_ids & task.get_flat_relative_ids(upstream=True):
            yield task, sentence


def _find_triggered_tasks(candidates: Iterable[Operator]) -> Problems:
    for task in candidates:
        partial_kwargs = task.partial_kwargs if isinstance(task, MappedOperator) else {}
        if partial_kwargs.get("start_from_trigger", task.start_from_trigger) and tasks.does_work(task):
            yield task, f"The trigger of {task.task_id} starts without a check of the approvals before it."
