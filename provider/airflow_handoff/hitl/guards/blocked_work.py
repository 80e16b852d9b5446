"""Find the tasks after an open request that no answer can start."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff.hitl.guards.consequences import OpenRequest, TaskStates
from airflow_handoff.hitl.guards.evidence import InstanceDecision
from airflow_handoff.hitl.guards.graph import Graph


class BlockedWork(NamedTuple):
    """Tasks that cannot run, each after its parents.

    :param failed: The tasks whose failure stops them. If there are none, they have ended without running.
    :param suspects: If a failure has stopped them although none is known, the tasks before them. The states
        of a mapped request's run omit the other items, one of which may have failed.
    """

    tasks: tuple[str, ...]
    failed: tuple[str, ...]
    suspects: frozenset[str] = frozenset()


def find_blocked_work(run: OpenRequest, task_states: TaskStates, *, may_fail: bool) -> BlockedWork | None:
    """Return the tasks that a failure stops, or else the request's children if none of them can start.

    :param may_fail: Whether an answer can fail the request's task, which some trigger rules wait for.
    """
    graph = run.graph
    downstream_ids = graph.find_relatives(run.node.task_id, upstream=False)
    # In a paused Dag, the scheduler has not applied the trigger rules.
    stopped_ids = set(run.follow_decision(InstanceDecision("success")).stopped)
    if may_fail:
        after_failure = run.follow_decision(InstanceDecision("failed"))
        stopped_ids -= {*after_failure.running, *after_failure.uncertain}
    stopped_ids |= _filter_by_state(task_states, {"upstream_failed"}) & downstream_ids
    if failed_ids := _find_causes(graph, stopped_ids, task_states):
        return BlockedWork(
            tuple(name for name in graph.nodes if name in stopped_ids), tuple(sorted(failed_ids))
        )
    # A branch may well skip only some of them.
    children = run.node.children
    if children and children <= _filter_by_state(task_states, {"skipped", "upstream_failed"}):
        suspects = [graph.find_relatives(name, upstream=True) for name in children & stopped_ids]
        return BlockedWork(tuple(sorted(children)), failed=(), suspects=frozenset().union(*suspects))
    return None


def _filter_by_state(task_states: TaskStates, states: set[str]) -> set[str]:
    """Return the tasks whose instances all have one of these states."""
    return {name for name, actual in task_states.items() if actual and states.issuperset(actual)}


def _find_causes(graph: Graph, stopped_ids: set[str], task_states: TaskStates) -> set[str]:
    """Follow the tasks that did not run back to those that have failed."""
    visited_ids = set(stopped_ids)
    unvisited = list(stopped_ids)
    while unvisited:
        for name in graph.nodes[unvisited.pop()].parents - visited_ids:
            visited_ids.add(name)
            states = task_states.get(name, (None,))
            if "upstream_failed" in states or None in states:
                unvisited.append(name)
    return {name for name in visited_ids if "failed" in task_states.get(name, ())}
