"""Pair the items of a list with those of its corrected version, for lists that have no key."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from typing import Any

from airflow_handoff.hitl.fields.base import dump_sorted_json

#: An index in the old and in the new list. One is ``None`` if the item was added or removed.
Pair = tuple[int | None, int | None]


def align_items(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
    """Pair JSON values in order, so that removing one does not make all later ones look changed."""
    pairs: list[Pair] = []
    matcher = SequenceMatcher(None, [*map(dump_sorted_json, old)], [*map(dump_sorted_json, new)])
    for _, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        old_indexes = range(old_start, old_end)
        new_indexes = range(new_start, new_end)
        if len(old_indexes) >= len(new_indexes):
            pairs += _pair_by_similarity(old, old_indexes, new, new_indexes)
        else:
            pairs += (
                (old_index, new_index)
                for new_index, old_index in _pair_by_similarity(new, new_indexes, old, old_indexes)
            )
    return pairs


def _pair_by_similarity(
    long_list: Sequence[Any], long_indexes: range, short_list: Sequence[Any], short_indexes: range
) -> Iterator[Pair]:
    """Pair each item of the shorter range with the most similar one that leaves enough items for the rest."""
    position = long_indexes.start
    for index in short_indexes:
        items_after = short_indexes.stop - index - 1
        candidates = range(position, long_indexes.stop - items_after)
        best = max(candidates, key=lambda other: _count_equal_fields(long_list[other], short_list[index]))
        yield from ((other, None) for other in range(position, best))
        yield best, index
        position = best + 1
    yield from ((other, None) for other in range(position, long_indexes.stop))


def _count_equal_fields(left: object, right: object) -> int:
    if not (isinstance(left, Mapping) and isinstance(right, Mapping)):
        return 0
    return sum(value == right.get(name) for name, value in left.items())
