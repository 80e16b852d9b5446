"""Detect that an edit of a literal list has given a map index to another item since its request opened.

An item has *moved* if a value has another position, as from ``[us, eu]`` to ``[eu, us]``. It was *replaced*
if both the task's item and the question's item differ. If only one of them does, it was merely reworded.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff.hitl.guards import denials
from airflow_handoff.hitl.guards.graph import Graph, Node


def deny_moved_item(
    graph: Graph, asked_in: Graph | None, decider: Node, task: Node, map_index: int
) -> denials.Denial | None:
    """Return a failure if the answer for a map index may have been about another item than *task* now gets.

    In ``ask[regions] >> deploy[regions]``, an edit turns ``["us", "eu"]`` into ``["eu", "us"]``.

    :param asked_in: The version in which the request opened, or ``None`` if it is no longer stored.
    """
    name = decider.task_id
    first_ids = _find_first_expanding_tasks(graph, decider)
    if asked_in is None:
        return denials.fail_for_other_item(name, "unknown", first_ids)
    if name not in asked_in.nodes:
        return None
    for node in (decider, task):
        old_lists = _list_literal_inputs(asked_in, name, node.task_id)
        new_lists = _list_literal_inputs(graph, name, node.task_id)
        position = map_index if len(node.expand_inputs) == 1 else None
        if any(_has_moved(old, new, position) for old, new in zip(old_lists, new_lists, strict=False)):
            return denials.fail_for_other_item(name, "moved", first_ids)
    has_other_question = any(
        _has_other_item(asked_in, graph, name, source_id, map_index) for source_id in {name, *first_ids}
    )
    if has_other_question and _has_other_item(asked_in, graph, name, task.task_id, map_index):
        return denials.fail_for_other_item(name, "replaced", first_ids)
    return None


def _has_other_item(old: Graph, new: Graph, decider_id: str, task_id: str, map_index: int) -> bool:
    """Return whether the literal item of an instance differs between two versions."""
    item = _describe_item(new, decider_id, task_id, map_index)
    # A new or renamed task has no item of its own to compare with.
    old_ids = [task_id] if task_id in old.nodes else list(old.nodes)
    old_items = [_describe_item(old, decider_id, name, map_index) for name in old_ids]
    known_items = list(filter(None, old_items))
    return bool(item and known_items) and item not in known_items


def _describe_item(graph: Graph, decider_id: str, task_id: str, map_index: int) -> list[str]:
    """Return the literal item of an instance as text. In a cross product, that is each whole list."""
    node = graph.nodes[task_id]
    lists: list[Sequence[Any]] = list(node.literal_lists)
    expanded_keys = graph.nodes[decider_id].rules.expanded_keys
    for keys in expanded_keys.list_keys(task_id) if expanded_keys else ():
        values = next((values for values in node.literal_dictionaries if values.keys() == set(keys)), {})
        lists.append([(key, values.get(key)) for key in keys])
    if len(node.expand_inputs) == 1:
        lists = [items[map_index] for items in lists if map_index < len(items)]
    return sorted(map(_dump_value, lists))


def _list_literal_inputs(graph: Graph, decider_id: str, task_id: str) -> list[Sequence[Any]]:
    """Return a task's literal lists, and the keys of its dictionaries as far as they were recorded."""
    if task_id not in graph.nodes:
        return []
    expanded_keys = graph.nodes[decider_id].rules.expanded_keys
    key_lists = expanded_keys.list_keys(task_id) if expanded_keys else []
    return [*graph.nodes[task_id].literal_lists, *key_lists]


def _has_moved(old: Sequence[Any], new: Sequence[Any], position: int | None) -> bool:
    """Test one position of a list, or all if it is part of a cross product."""
    positions = range(min(len(old), len(new)))
    if position is not None:
        positions = positions[position : position + 1]
    elif len(old) != len(new):  # The indexes of a cross product depend on the lengths.
        return True
    if all(old[n] == new[n] for n in positions):
        return False
    for before, after in _iter_identifiers(old, new):
        kept = set(before) & set(after)
        if any(before[n] != after[n] and (before[n] in kept or after[n] in kept) for n in positions):
            return True
    return False


def _iter_identifiers(old: Sequence[Any], new: Sequence[Any]) -> Iterator[tuple[list[str], list[str]]]:
    """Yield the items of both lists as text, and then the values of each key that tells them apart."""
    yield list(map(_dump_value, old)), list(map(_dump_value, new))
    items = [*old, *new]
    if not all(isinstance(item, Mapping) for item in items):
        return
    for key in set(items[0]).intersection(*items):
        before = [_dump_value(item[key]) for item in old]
        after = [_dump_value(item[key]) for item in new]
        if len(set(before)) == len(before) and len(set(after)) == len(after):
            yield before, after


def _dump_value(value: object) -> str:
    return json.dumps(value, sort_keys=True)


def _find_first_expanding_tasks(graph: Graph, decider: Node) -> list[str]:
    """Return where asking again must begin, because a question can show the result of an earlier task."""
    mapped_ids = {decider.task_id}
    for node in reversed(graph.nodes.values()):
        if node.is_mapped and node.children & mapped_ids:
            mapped_ids.add(node.task_id)
    literal_ids = {name for name in mapped_ids if graph.nodes[name].has_literal_input}
    first_ids = [name for name in literal_ids if not literal_ids & graph.find_relatives(name, upstream=True)]
    return sorted(first_ids) or [decider.task_id]
