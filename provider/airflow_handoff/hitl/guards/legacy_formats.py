"""Interpret the records of runs that began before tasks recorded their items, which they do since 0.3.

One of these records is a sentence in the run's note. This module can go once such runs need not be resumed
or cleared any more, which requires a change of the compatibility policy.
"""

from __future__ import annotations

from collections.abc import Collection

from airflow_handoff._schema.keys import XCom
from airflow_handoff.hitl.guards.graph import Graph, Node, find_tasks_mapped_over, withholds_result
from airflow_handoff.hitl.guards.routing import ItemMatches
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.presentation import text


def derive_absent_tasks(graph: Graph, decider: Node, records: TaskRecords) -> frozenset[str]:
    """Derive :attr:`.Routing.absent` for a record that lacks it."""
    routing = records.routing or {}
    if "absent" in routing:
        return frozenset()
    without_result = {
        name for name in routing.get("skipped") or () if name in graph.nodes and graph.nodes[name].is_mapped
    }
    if routing.get("withholds", withholds_result(decider.arguments)):
        without_result.add(decider.task_id)
    return frozenset(
        name
        for name in find_tasks_mapped_over(graph, decider, without_result)
        if not _is_reported_unmatched(name, records)
    )


def _is_reported_unmatched(name: str, records: TaskRecords) -> bool:
    """Return whether the instance wrote in the run's note that it could not match a task."""
    note = str(records.xcoms.get(XCom.RUN_NOTE))
    _, _, after_prefix = note.partition("skipped all items of ")
    task_list, _, _ = after_prefix.partition(", because")
    return text.escape_markdown(name) in task_list.split(", ")


def derive_item_matches(graph: Graph, decider: Node, instances: Collection[TaskRecords]) -> ItemMatches:
    """Return the matches that an earlier release applied, for a task that has no record of its items.

    A task with as many instances matches if it expands over the same input, or if a decision skipped it by
    index. Nothing matches if the XComs were deleted instead.
    In ``ask[items] >> pay[items]``, ``pay`` matches.
    """
    routings = [records.routing for records in instances if records.routing is not None]
    without_result = {decider.task_id} if withholds_result(decider.arguments) else set()
    results = find_tasks_mapped_over(graph, decider, without_result)
    if any("absent" in routing for routing in routings) or not any(records.xcoms for records in instances):
        return ItemMatches(results=results)
    skipped = {name for routing in routings for name in routing.get("skipped") or ()}

    def has_same_indexes(node: Node) -> bool:
        if not node.is_mapped or any(_is_reported_unmatched(node.task_id, records) for records in instances):
            return False
        if node.task_id in decider.children:
            return node.task_id in skipped or (node.source is not None and node.source == decider.source)
        return node.producers == decider.producers or bool(node.producers & decider.producers)

    downstream_ids = graph.find_relatives(decider.task_id, upstream=False)
    return ItemMatches(
        {name: frozenset({name}) for name in downstream_ids if has_same_indexes(graph.nodes[name])}, results
    )
