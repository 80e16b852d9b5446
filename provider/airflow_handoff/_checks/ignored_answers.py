"""Find the requests whose refusal would stop nothing."""

from __future__ import annotations

from airflow_handoff._checks import code, tasks
from airflow_handoff._checks.tasks import Failure, Problems, RequestTask
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff.hitl.policy_fields import CONTINUE
from airflow_handoff.hitl.question import APPROVE, REJECT

_REFUSALS = frozenset({"reject", "rejected", "no", "deny", "decline", "cancel", "abort", "stop"})


def find_ignored_answers(request: RequestTask) -> Problems:
    """A request continues after an option such as Reject, but no later task reads the answer or branches.

    A ``HITLOperator`` with the options Approve and Reject therefore fails after Reject.
    """
    if not (refusals := _list_continuing_refusals(request)) or not (name := find_next_task(request)):
        return
    reason = f"no task reads the answer to {request.task_id}"
    if {APPROVE, REJECT} <= set(map(str, request.list_values("options"))) and find_unwanted_task(request):
        yield (
            request.task,
            Failure(f"Reject fails {request.task_id}. Otherwise {name} would run, because {reason}."),
        )
    else:
        yield request.task, f"{name} also runs after {refusals[0]!r}, because {reason}."


def _list_continuing_refusals(request: RequestTask) -> list[str]:
    """Return the options that sound like a refusal, and that skip nothing."""
    if request.kind == "approval" and request.arguments.get("on_reject") == CONTINUE:
        return [REJECT]
    options = request.list_values("options") if request.kind in ("hitl", "entry") else []
    return [option for option in options if isinstance(option, str) and option.lower() in _REFUSALS]


def find_next_task(request: RequestTask) -> str | None:
    """Return a task that runs after every answer, unless a later task may read the answer or branch."""
    children = sorted(
        task.task_id
        for task in request.task.downstream_list
        if task.trigger_rule not in tasks.REPORTING_RULES
    )
    if request.has_custom_routing or not children:
        return None
    later_tasks = request.task.get_flat_relatives(upstream=False)
    for task in later_tasks:
        can_branch = task.inherits_from_skipmixin or task.task_type == "LoopGateOperator"
        if can_branch or tasks.may_read_output(task, request.task_id):
            return None
    working_ids = sorted(task.task_id for task in later_tasks if tasks.does_work(task))
    return next((child for child in children if child in working_ids), (working_ids or children)[0])


def find_unwanted_task(request: RequestTask) -> str | None:
    """Return the work that a ``HITLOperator`` would start after Reject, if nothing can notice that answer."""
    if request.kind != "hitl" or request.is_standard or _may_act_on_answer(request):
        return None
    name = find_next_task(request)
    return name if name and not request.dag.task_dict[name].inherits_from_empty_operator else None


def _may_act_on_answer(request: RequestTask) -> bool:
    """Return whether a callback, a hook or the consumer of an asset may read the answer."""
    if tasks.passes_result_itself(request) or request.task.on_success_callback:
        return True
    owners = (request.dag, *request.task.get_flat_relatives(upstream=False))
    callbacks = code.summarize_code(list_nested_values([owner.on_success_callback for owner in owners]))
    return bool(callbacks.pulled or callbacks.unread_modules or callbacks.names & code.XCOM_NAMES)
