"""Find the tasks that must be cleared too, so that an approval is not applied to a new input."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from datetime import datetime
from typing import NamedTuple

from airflow_handoff.hitl.guards.graph import Graph, Node

#: A task in one of these states has not read its inputs, or cannot release anything until it is cleared.
_NOT_OPEN = (None, "failed", "skipped", "upstream_failed", "removed", "restarting")
_WITHOUT_RESULT = ("failed", "upstream_failed", "skipped")


class Instance(NamedTuple):
    """A task instance before the clear.

    :param options: The number of options of its request, or 0 if it has none.
    """

    task_id: str
    map_index: int
    iteration: int | None
    state: str | None
    started_at: datetime | None
    ended_at: datetime | None
    updated_at: datetime | None
    options: int = 0


def also_needed(graph: Graph, cleared: Collection[Instance], kept: Collection[Instance]) -> set[str]:
    """Return the IDs of the open requests downstream of *cleared*, and of the tasks on the way to any.

    :param kept: The instances of the run that are not cleared.
    """
    by_task: dict[str, list[Instance]] = {}
    for one in (*cleared, *kept):
        by_task.setdefault(one.task_id, []).append(one)
    is_cleared = set(cleared)
    needed: set[str] = set()
    for name in {one.task_id for one in cleared} & graph.nodes.keys():
        source = graph.nodes[name]
        reruns = [one for one in by_task[name] if one in is_cleared and one.state is not None]
        if not reruns or _is_exempt(source):
            continue
        below = graph.relatives(name, upstream=False)
        for decider in (graph.nodes[one] for one in below if graph.nodes[one].kind):
            between = [graph.nodes[one] for one in below & graph.relatives(decider.task_id, upstream=True)]
            # Instances that share a map index and iteration affect the same requests.
            for rerun in {_scope(source, one): one for one in reruns}.values():
                for task_id, affected in _outdated(source, rerun, decider, between, by_task):
                    if not _is_renewed(source, graph.nodes[task_id], affected, is_cleared):
                        needed.add(task_id)
    return needed


def _is_exempt(source: Node) -> bool:
    """Airflow adds setups and teardowns to a clear by itself, and an EmptyOperator has no result."""
    is_empty = source.arguments.get("_is_empty") and not source.kind
    return bool(source.arguments.get("is_setup") or source.arguments.get("is_teardown") or is_empty)


def _outdated(
    source: Node, rerun: Instance, decider: Node, between: list[Node], by_task: dict[str, list[Instance]]
) -> Iterator[tuple[str, list[Instance]]]:
    """Yield the ID of each task up to *decider*, with the instances that have the old result of *rerun*."""
    requests = [*_affected(source, rerun, decider, by_task)]
    readers = [(node, [*_affected(source, rerun, node, by_task)]) for node in between]
    every_reader = [one for _, instances in readers for one in instances]
    if not approves_something(decider, requests) or _gave_nothing(rerun, [*requests, *every_reader]):
        return
    is_open = any(one.state not in _NOT_OPEN for one in requests)
    if is_open:
        yield decider.task_id, requests
    never_asked = bool(requests) and all(one.state == "skipped" and not one.options for one in requests)
    for node, instances in readers:
        # The branch that skipped a request keeps skipping it until the branch runs again.
        if never_asked and node.arguments.get("_can_skip_downstream") and not node.kind:
            continue
        # A request that opens later, or again, would quote the old results of these tasks.
        started = [one for one in instances if is_open or one.started_at is not None]
        yield node.task_id, [one for one in started if one.state not in _WITHOUT_RESULT]


def _scope(source: Node, rerun: Instance) -> tuple[int, int | None]:
    is_own = source.groups or rerun.state in _WITHOUT_RESULT
    return rerun.map_index if is_own else -1, rerun.iteration


def _affected(
    source: Node, rerun: Instance, node: Node, by_task: dict[str, list[Instance]]
) -> Iterator[Instance]:
    """Yield the instances of a downstream task that can read the result of *rerun*."""
    same_group = source.is_in_group_of(node)
    same_loop = source.loop is not None and source.loop == node.loop
    for one in by_task.get(node.task_id, ()):
        if same_group and min(one.map_index, rerun.map_index) >= 0 and one.map_index != rerun.map_index:
            continue
        if not same_loop or one.iteration == rerun.iteration:
            yield one


def _gave_nothing(rerun: Instance, readers: Collection[Instance]) -> bool:
    """Return whether no reader can have used a result of *rerun*.

    A task that was marked as failed or skipped had a result from its end until that mark.
    """
    ended = rerun.ended_at
    marked = rerun.updated_at
    starts = (one.started_at for one in readers if one.started_at)
    had_result = rerun.started_at and ended and marked and any(ended <= one <= marked for one in starts)
    return rerun.state in _WITHOUT_RESULT and not had_result


def _is_renewed(source: Node, node: Node, affected: list[Instance], cleared: Collection[Instance]) -> bool:
    renewed = [one in cleared or one.state in (None, "removed") for one in affected]
    # In nested mapped task groups, Airflow clears only a range of the instances.
    is_nested = source.shares_group_with(node) and source.groups != node.groups
    return any(renewed) if is_nested and renewed else all(renewed)


def approves_something(node: Node, instances: Collection[Instance]) -> bool:
    """Return whether a task makes a decision, as opposed to collecting input with a form or a callback."""
    options = node.arguments.get("options")
    return bool(
        node.kind != "request"
        or (isinstance(options, list) and len(options) > 1)
        or any(one.options > 1 for one in instances)
        or node.policy_field("distinct_from")
        or node.policy_field("allow_self_approval") is False
    )
