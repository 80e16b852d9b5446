"""Pair the items of a list with those of its corrected version, for lists that have no key."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from typing import Any

from airflow_handoff.hitl.fields.base import to_json

#: An index in the old and in the new list. One is ``None`` if the item was added or removed.
Pair = tuple[int | None, int | None]


def aligned(old: Sequence[Any], new: Sequence[Any]) -> list[Pair]:
    """Pair JSON values in order, so that removing one does not make all later ones look changed."""
    pairs: list[Pair] = []
    matcher = SequenceMatcher(None, [*map(to_json, old)], [*map(to_json, new)])
    for _, start, end, new_start, new_end in matcher.get_opcodes():
        was = range(start, end)
        now = range(new_start, new_end)
        if len(was) >= len(now):
            pairs += _paired(old, was, new, now)
        else:
            pairs += ((left, right) for right, left in _paired(new, now, old, was))
    return pairs


def _paired(long: Sequence[Any], many: range, short: Sequence[Any], few: range) -> Iterator[Pair]:
    """Give each of *few* the most similar of *many* that leaves enough for the rest."""
    position = many.start
    for index in few:
        candidates = range(position, many.stop - (few.stop - index) + 1)
        best = max(candidates, key=lambda other: _shared(long[other], short[index]))
        yield from ((other, None) for other in range(position, best))
        yield best, index
        position = best + 1
    yield from ((other, None) for other in range(position, many.stop))


def _shared(left: Any, right: Any) -> int:
    if not (isinstance(left, Mapping) and isinstance(right, Mapping)):
        return 0
    return sum(value == right.get(name) for name, value in left.items())
