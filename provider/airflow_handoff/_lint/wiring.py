"""Checks of how a request is connected to other tasks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from airflow.sdk import BaseOperator

from airflow_handoff._lint import tasks
from airflow_handoff._lint.tasks import Problems, RequestTask
from airflow_handoff._request import dagchecks
from airflow_handoff._text import abbreviate_names
from airflow_handoff.compat.structure import MappedOperator

if TYPE_CHECKING:
    from airflow_handoff._lint.dag import CheckedDag
    from airflow_handoff.compat.structure import Operator

_REFUSALS = frozenset({"reject", "rejected", "no", "deny", "decline", "cancel", "abort", "stop"})
#: With these trigger rules, a task reports or cleans up.
_REPORTING_RULES = ("all_done", "all_done_setup_success", "all_failed", "all_skipped", "one_failed")


def find_missing_outputs(dag: CheckedDag) -> Problems:
    """A task takes a HITL operator instead of its output, as in ``pay(approve)``, which creates no edge."""
    for task, request in _list_unconnected_readers(dag):
        yield (
            task,
            f"{task.task_id} does not wait for {request.task_id}, because it takes the operator itself.",
        )


def _list_unconnected_readers(dag: CheckedDag) -> list[tuple[Operator, Operator]]:
    return [
        (task, value)
        for task, value in dag.inputs
        if isinstance(value, (BaseOperator, MappedOperator))
        and tasks.is_request(value)
        and value.task_id not in task.get_flat_relative_ids(upstream=True)
    ]


def find_uncalled_requests(dag: CheckedDag) -> Problems:
    """A task takes a decorated request that is never called, as in ``pay(review)``."""
    for task, value in dag.inputs:
        if tasks.is_uncalled_task(value) and tasks.get_request_kind(value.operator_class):
            name = value.function.__name__
            yield task, f"{task.task_id} runs without an answer, because it takes {name} without calling it."


def find_idle_approvals(dag: CheckedDag) -> Problems:
    """An approval has no downstream task, while other tasks run beside it. A final sign-off is no finding."""
    leaves = [request for request in dag.requests if not request.task.downstream_task_ids]
    if not leaves:
        return
    reviewed_ids = {name for request in leaves for name in request.task.get_flat_relative_ids(upstream=True)}
    other_ids = [
        task.task_id
        for task in dag.tasks
        if task.task_id not in reviewed_ids and _does_work(task) and not tasks.is_request(task)
    ]
    reported_ids = {request.task_id for _, request in _list_unconnected_readers(dag)}
    for request in leaves:
        if other_ids and request.kind == "approval" and request.task_id not in reported_ids:
            names = abbreviate_names(other_ids, 3)
            yield request.task, f"{request.task_id} has no downstream task, so it does not hold back {names}."


def _does_work(task: Operator) -> bool:
    return task.trigger_rule not in _REPORTING_RULES and not task.inherits_from_empty_operator


def find_constant_conditions(dag: CheckedDag) -> Problems:
    """``approve_if`` is ``True`` and the Dag has an unconnected task, as after ``risk() != "high"``."""
    unused = [task for task in dag.tasks if not task.downstream_task_ids and not tasks.is_request(task)]
    for request in dag.requests:
        if request.arguments.get("approve_if") is not True:
            continue
        if names := [task.task_id for task in unused if _is_only_called(task, request)]:
            unused_names = abbreviate_names(names, 3)
            yield (
                request.task,
                f"{request.task_id} never asks: approve_if is True, and nothing reads {unused_names}.",
            )


def _is_only_called(task: Operator, request: RequestTask) -> bool:
    """Return whether a task has no edges, except from inputs that it shares with the request."""
    shared_ids = tasks.find_source_ids(tasks.list_inputs(task)) & request.task.upstream_task_ids
    return task.upstream_task_ids <= shared_ids


def find_uncorrected_inputs(request: RequestTask) -> Problems:
    """A task takes the input of an approval with ``edit`` or ``allow_exclude``, and none of its outputs."""
    if not (request.arguments.get("edit") or request.arguments.get("allow_exclude")):
        return
    inputs = _identify_inputs(request.task)
    reject_ids = dagchecks.resolve_reject_branch(request.task, request.arguments.get("on_reject"))
    unvisited = sorted(request.task.downstream_task_ids.difference(reject_ids))
    for name in unvisited:
        task = request.dag.task_dict[name]
        if task.trigger_rule in _REPORTING_RULES or tasks.may_read_output(task, request.task_id):
            continue
        if inputs & _identify_inputs(task):
            yield (
                task,
                f"{name} takes the input of {request.task_id}, which lacks the approver's corrections.",
            )
        else:
            unvisited += sorted(task.downstream_task_ids.difference(unvisited))


def _identify_inputs(task: Operator) -> set[str | int]:
    """Return the tasks whose results a task takes, and the identities of its function's other arguments."""
    values = tasks.list_inputs(task, ("op_args", "op_kwargs"))
    values = [value for value in values if value is not None]
    source_ids = tasks.find_source_ids(values or tasks.list_inputs(task))
    return {*source_ids, *(id(value) for value in values if not isinstance(value, bool | None))}


def find_ignored_answers(request: RequestTask) -> Problems:
    """A ``HITLOperator`` has an option such as Reject, but no later task reads the answer or branches."""
    if request.kind not in ("hitl", "entry") or request.has_custom_routing:
        return
    options = request.list_values("options")
    refusals = [option for option in options if isinstance(option, str) and option.lower() in _REFUSALS]
    children = sorted(
        task.task_id for task in request.task.downstream_list if task.trigger_rule not in _REPORTING_RULES
    )
    if not refusals or not children:
        return
    for task in request.task.get_flat_relatives(upstream=False):
        can_branch = task.inherits_from_skipmixin or task.task_type == "LoopGateOperator"
        if can_branch or tasks.may_read_output(task, request.task_id):
            return
    reason = f"no task reads the answer to {request.task_id}"
    yield request.task, f"{children[0]} also runs after {refusals[0]!r}, because {reason}."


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
        if partial_kwargs.get("start_from_trigger", task.start_from_trigger) and _does_work(task):
            yield task, f"The trigger of {task.task_id} starts without a check of the approvals before it."
