"""Match the items of a mapped deciding task with those of later tasks, after the Dag was edited."""

from __future__ import annotations

import functools
from collections.abc import Collection
from dataclasses import replace

from airflow_handoff.hitl.guards.graph import Graph, Node, withholds_result
from airflow_handoff.hitl.guards.routing import ItemMatches


def find_new_mapped_tasks(graph: Graph, decider: Node, old: Graph | None) -> frozenset[str]:
    """Return the mapped downstream tasks that a record from the version *old* does not know.

    :param old: ``None`` if that version is no longer stored.
    """
    downstream = (graph.nodes[name] for name in graph.find_relatives(decider.task_id, upstream=False))
    known_ids = old.nodes.keys() if old else ()
    return frozenset(node.task_id for node in downstream if node.is_mapped and node.task_id not in known_ids)


def select_result_readers(graph: Graph, decider: Node, task_ids: Collection[str]) -> frozenset[str]:
    """Return those tasks that expand over nothing but the output of ``@task.approval``."""
    if not withholds_result(decider.arguments):
        return frozenset()
    return frozenset(
        name for name in task_ids if graph.nodes[name].source == (decider.task_id, "return_value")
    )


def add_new_tasks(
    graph: Graph,
    decider: Node,
    records: Collection[ItemMatches],
    old_graphs: Collection[Graph | None],
) -> ItemMatches:
    """Extend what all *records* agree on to the tasks that some of them do not know.

    If an edit adds ``notify[items]`` after ``ask[items]``, it has the indexes that were decided.

    :param old_graphs: The other Dag versions in which instances of *decider* have finished.
    """
    items = functools.reduce(ItemMatches.merge_with, records)
    new_ids = frozenset().union(*(find_new_mapped_tasks(graph, decider, old) for old in old_graphs))
    same = dict(items.same)
    if all(_has_same_input(decider, old) for old in old_graphs):
        for name in new_ids:
            recorded = [record.same[name] for record in records if name in record.same]
            if recorded:
                same[name] = frozenset().union(*recorded)
            elif decider.source is not None and graph.nodes[name].source == decider.source:
                same[name] = frozenset({name})
    results = items.results | select_result_readers(graph, decider, new_ids)
    # A later record has found that the indexes of a related task differ, as it would have without the edit.
    return replace(items, same=same, results=results, unknown=new_ids - items.related)


def _has_same_input(decider: Node, old: Graph | None) -> bool:
    """Return whether each map index of a deciding task still refers to the item that was decided."""
    if old is None or decider.task_id not in old.nodes:
        return False
    before = old.nodes[decider.task_id]
    return before.expand_inputs == decider.expand_inputs and before.literal_lists == decider.literal_lists
