"""Refuse a clear that would repeat other items, move them, or start nothing. This applies to every role."""

from __future__ import annotations

from collections.abc import Collection

from airflow_handoff._store.records import TaskKey
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.reopening.plan import Reopening
from airflow_handoff.hitl.reopening.repeats import Repeat, iter_repeats
from airflow_handoff.hitl.reopening.run import Run
from airflow_handoff.server.services.tasks import endings

_ASK_AGAIN = "select Ask again on the request's page, or run `handoff ask-again`"
_MAX_NAMES = 5


def explain_slip(run: Run, cleared: Collection[Instance], dag_id: str, run_id: str) -> str | None:
    """Return what is wrong with a clear, and a way that works."""
    cleared = set(cleared).intersection(run.instances)
    if len(cleared) == len(run.instances):
        return None
    if repeats := list(iter_repeats(run, cleared)):
        return _explain_repeats(run, repeats, run_id)
    whole_ids = {name for name, instances in run.by_task.items() if cleared.issuperset(instances)}
    requests = (ti for ti in cleared if (ti.task_id, ti.map_index) in run.endings.unapproved)
    for request in sorted(requests, key=lambda ti: (ti.task_id, ti.map_index)):
        if whole_ids >= run.graph.add_downstream([request.task_id]):
            continue
        plan = Reopening(run, request)
        full_ids = [name for name in plan.full_ids if name not in whole_ids]
        if full_ids and not has_place(plan, dag_id, run_id):
            return (
                f"{explain_full_tasks(full_ids, request)} To repeat all items on purpose, clear all of "
                f"{request.task_id} with Downstream."
            )
        if skipped_ids := sorted({ti.task_id for ti in plan.cleared - cleared if ti.state == "skipped"}):
            return (
                f"{abbreviate_names(skipped_ids, _MAX_NAMES)} would stay skipped in run {run_id}, even if "
                f"{request.task_id} is approved. Clear the skipped tasks with it, or {_ASK_AGAIN}."
            )
    return None


def has_place(plan: Reopening, dag_id: str, run_id: str) -> bool:
    """Return whether an item was approved when the work over the results began, so that it has an index."""
    item = TaskKey(dag_id, run_id, plan.request.task_id, plan.request.map_index)
    work = [instance for name in plan.full_ids for instance in plan.run.by_task[name]]
    return bool(endings.had_result(item, work))


def explain_full_tasks(task_ids: Collection[str], request: Instance) -> str:
    """Explain why an item cannot be reconsidered in its run."""
    return (
        f"{abbreviate_names(list(task_ids), _MAX_NAMES)} has already started for the other items of "
        f"{request.task_id}, and cannot take this one any more. Handle it in a new run."
    )


def _explain_repeats(run: Run, repeats: list[Repeat], run_id: str) -> str:
    approval, source, _ = repeats[0]
    task_ids = sorted({repeat.task.task_id for repeat in repeats})
    way = f"To reconsider an item, {_ASK_AGAIN}."
    if any(run.takes_results(repeat.task, repeat.approval) for repeat in repeats):
        way = "Handle a rejected item in a new run."
    # Outside a group, a new input for one item makes every request ask again.
    if source.has_same_groups(approval) or approval.task_id not in run.graph.add_downstream(source.children):
        way += " To repeat one item's work, clear only its instances, without Downstream."
    names = abbreviate_names(task_ids, _MAX_NAMES)
    return (
        f"This would also repeat {names} for other items of {approval.task_id} in run {run_id}. {way} To "
        f"repeat all items, clear all of {source.task_id}."
    )
