"""Checks of how a request is connected to other tasks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from airflow.sdk import BaseOperator

from airflow_handoff._arguments.effective import get_enforced_arguments, get_operator_class
from airflow_handoff._checks import pulls, tasks, templates
from airflow_handoff._checks.tasks import Problems, RequestTask
from airflow_handoff._request.parsing import dagchecks
from airflow_handoff._request.parsing.arguments import is_literal
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff._schema.keys import DECISION_KEYS, DIFF, EXCLUDED, XCom
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.compat.structure import MappedOperator, PlainXComArg
from airflow_handoff.findings import is_finding_ignored

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.compat.structure import Operator

_FUNCTION_ARGUMENTS = ("op_args", "op_kwargs")
#: The XComs that have every correction, or lead to it.
_WHOLE_RESULT_KEYS = ("return_value", XCom.OUTCOME, DIFF, f"handoff_{DIFF}", EXCLUDED, f"handoff_{EXCLUDED}")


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


def find_uncorrected_inputs(request: RequestTask) -> Problems:
    """The work after an approval with ``edit`` or ``allow_exclude`` would not get its corrections.

    Either nothing reads its result, or a later task takes its input without reading the result or following a
    task that does. The latter also applies to a result with ``revise``. The approval fails before it asks.
    """
    is_correctable = request.arguments.get("edit") or request.arguments.get("allow_exclude")
    is_revised = request.decorator_name == "@task.approval" and request.arguments.get("revise")
    if not (is_correctable or is_revised) or is_finding_ignored(request.task, "uncorrected-input"):
        return
    readers = _list_readers(request)
    later_tasks = request.task.get_flat_relatives(upstream=False)
    is_intended = any(is_finding_ignored(task, "uncorrected-input") for task in later_tasks)
    is_lost = not (readers or is_intended or tasks.passes_result_itself(request))
    served_ids = {task.task_id for task in readers}
    served_ids = served_ids.union(*(task.get_flat_relative_ids(upstream=False) for task in readers))
    input_ids = _find_input_ids(request.task)
    reject_ids = dagchecks.resolve_reject_branch(request.task, request.arguments.get("on_reject"))
    unvisited = sorted(request.task.downstream_task_ids.difference(reject_ids))
    takers = []
    workers = []
    for name in unvisited:
        task = request.dag.task_dict[name]
        if name in served_ids or task.trigger_rule in tasks.REPORTING_RULES:
            continue
        if input_ids & _find_input_ids(task):
            takers.append(task)
            continue
        only_asks = tasks.is_request(task) and not task.operator_name.startswith("@")
        if tasks.does_work(task) and not only_asks:
            workers.append(task)
        unvisited += sorted(task.downstream_task_ids.difference(unvisited))
    for task in takers:
        yield task, f"{task.task_id} takes the input of {request.task_id}, which lacks any corrections."
    if is_correctable and is_lost and workers and not takers:
        names = abbreviate_names([task.task_id for task in workers], 3)
        yield (
            request.task,
            f"Nothing reads what is corrected in {request.task_id}, so {names} would run without it.",
        )


def may_pass_on_result(request: RequestTask) -> bool:
    """Return whether anything can read the result of a request."""
    return bool(_list_readers(request)) or tasks.passes_result_itself(request)


def _list_readers(request: RequestTask) -> list[Operator]:
    """Return the later tasks that may read a correction, and not only the decision or a fixed key."""
    later_tasks = request.task.get_flat_relatives(upstream=False)
    names = request.function_code.names.union(request.list_values("edit"))
    ignored_keys = {XCom.VOTES, *(key for key in DECISION_KEYS if key not in names)}
    if changed_names := _list_changed_names(request):
        inputs = (value for task in later_tasks for value in tasks.list_inputs(task))
        taken_keys = {value.key for value in inputs if isinstance(value, PlainXComArg)}
        for key in taken_keys.difference(_WHOLE_RESULT_KEYS, changed_names):
            if not any(name.startswith(f"{key}.") for name in changed_names):
                ignored_keys.add(key)
    return [
        task
        for task in later_tasks
        if tasks.may_read_output(task, request.task_id, ignored_keys=ignored_keys)
    ]


def _list_changed_names(request: RequestTask) -> list[str]:
    """Return the keys and the columns that approvers can change, if it is known that no others change."""
    arguments = ("edit", "row_key") if request.arguments.get("allow_exclude") else ("edit",)
    values = [value for name in arguments if (value := request.arguments.get(name))]
    function = getattr(request.task, "python_callable", None)
    if not (function and all(isinstance(value, str | list | tuple) for value in values)):
        return []
    names = list_nested_values(values)
    if not is_literal(names) or "value" in names:  # That name may stand for the whole result.
        return []
    return names if names and request.operator_class._has_independent_keys(function) else []


def _find_input_ids(task: Operator) -> set[str]:
    """Return the tasks whose results a task takes, as arguments of its function if it has one."""
    values = [value for value in tasks.list_inputs(task, _FUNCTION_ARGUMENTS) if value is not None]
    values = values or tasks.list_inputs(task)
    pulled_ids = (templates.find_pulls(task.dag, value).task_ids for value in values if task.dag)
    pulled_in_code = (summary.pulled for summary in tasks.summarize_task_code(task))
    task_ids = task.dag.task_dict.keys() if task.dag else set()
    return tasks.find_source_ids(values).union(*pulled_ids, *(texts & task_ids for texts in pulled_in_code))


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
