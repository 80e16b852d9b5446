"""Find the work that a clear of some items would repeat for others."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.guards.graph import Node
from airflow_handoff.hitl.reopening.run import Run

_DONE_STATES = ("success", "running", "deferred", "up_for_reschedule", "awaiting_input")


class Repeat(NamedTuple):
    """A task that would run again for other items, because some items of *source* are cleared."""

    approval: Node
    source: Node
    task: Node


def iter_repeats(run: Run, cleared: Collection[Instance]) -> Iterator[Repeat]:
    """Yield the work after a mapped approval that *cleared* repeats for items that the user has not named.

    In ``ask[x] >> pay[x]``, Airflow's Downstream adds all of ``pay`` to one instance of ``ask``.
    """
    graph = run.graph
    cleared_by_task: dict[str, list[Instance]] = {}
    for instance in cleared:
        cleared_by_task.setdefault(instance.task_id, []).append(instance)
    partial_ids = {
        name for name, instances in cleared_by_task.items() if len(instances) < len(run.by_task[name])
    }
    for approval in graph.nodes.values():
        if not (partial_ids and approval.kind == "decision" and approval.is_mapped) or approval.loop:
            continue
        work_ids = graph.find_relatives(approval.task_id, upstream=False)
        related_ids = {approval.task_id, *work_ids, *graph.find_relatives(approval.task_id, upstream=True)}
        for source_id in sorted(partial_ids & related_ids):
            own_indexes = {instance.map_index for instance in cleared_by_task[source_id]}
            later_ids = work_ids & graph.find_relatives(source_id, upstream=False)
            for name in sorted(later_ids & cleared_by_task.keys()):
                repeat = Repeat(approval, graph.nodes[source_id], graph.nodes[name])
                done = {ti.map_index for ti in cleared_by_task[name] if ti.state in _DONE_STATES}
                is_selected = name in partial_ids
                if done and _is_for_others(run, repeat, bool(done - own_indexes), is_selected=is_selected):
                    yield repeat


def _is_for_others(run: Run, repeat: Repeat, has_other_indexes: bool, *, is_selected: bool) -> bool:
    """Judge a task with finished instances that are cleared.

    :param is_selected: Whether only some of its instances are.
    """
    approval, source, task = repeat
    if task.kind or task.arguments.get("_is_empty") or task.arguments.get("is_teardown"):
        return False
    if not task.is_mapped:
        is_direct_work = task.trigger_rule == "all_success" and approval.task_id in task.parents
        return is_direct_work or run.takes_all_results(task, approval)
    if is_selected and task.shares_group_with(source) and task.groups != source.groups:
        return False  # In nested groups, an item has a range of indexes.
    is_after_approval = approval.task_id in run.graph.upstream_deciders[source.task_id]
    return has_other_indexes or (run.takes_results(task, approval) and not is_after_approval)
