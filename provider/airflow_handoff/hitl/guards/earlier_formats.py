"""Interpret the records of runs that began before tasks recorded their items, which they do since 0.3.

One of these records is a sentence in the run's note. This module can go once such runs need not be resumed
or cleared any more, which requires a change of the compatibility policy.
"""

from __future__ import annotations

from collections.abc import Collection

from airflow_handoff._schema.keys import XCom
from airflow_handoff.hitl.guards.graph import Graph, Node, over_results, withholds
from airflow_handoff.hitl.guards.routing import Items
from airflow_handoff.hitl.guards.task_records import Records
from airflow_handoff.hitl.presentation import text


def absent(graph: Graph, decider: Node, found: Records) -> frozenset[str]:
    """Derive ``absent`` for a record that lacks it."""
    stored = found.routing or {}
    if "absent" in stored:
        return frozenset()
    empty = {
        name for name in stored.get("skipped") or () if name in graph.nodes and graph.nodes[name].is_mapped
    }
    empty |= {decider.task_id} if stored.get("withholds", withholds(decider.arguments)) else set()
    return frozenset(name for name in over_results(graph, decider, empty) if not _is_reported(name, found))


def _is_reported(name: str, found: Records) -> bool:
    """Return whether the instance wrote in the run's note that it could not match a task."""
    listed = (
        str(found.xcoms.get(XCom.RUN_NOTE)).partition("skipped all items of ")[2].partition(", because")[0]
    )
    return text.escaped(name) in listed.split(", ")


def earlier_items(graph: Graph, decider: Node, instances: Collection[Records]) -> Items:
    """Return the matches that an earlier release applied, for a task that has no record of its items.

    A task with as many instances matches if it expands over the same input, or if a decision skipped it by
    index. Nothing matches if the XComs were deleted instead.
    """
    stored = [one.routing for one in instances if one.routing is not None]
    results = over_results(graph, decider, {decider.task_id} if withholds(decider.arguments) else set())
    if any("absent" in one for one in stored) or not any(one.xcoms for one in instances):
        return Items(results=results)
    skipped = {name for one in stored for name in one.get("skipped") or ()}

    def matches(node: Node) -> bool:
        if not node.is_mapped or any(_is_reported(node.task_id, one) for one in instances):
            return False
        if node.task_id in decider.children:
            return node.task_id in skipped or (node.source is not None and node.source == decider.source)
        return node.producers == decider.producers or bool(node.producers & decider.producers)

    below = graph.relatives(decider.task_id, upstream=False)
    return Items({name: frozenset({name}) for name in below if matches(graph.nodes[name])}, results)
