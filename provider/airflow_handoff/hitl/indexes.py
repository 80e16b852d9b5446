"""Match the map indexes of a deciding task with those of a downstream task.

The task uses this to skip, and the API server to check a start, so both describe tasks with :class:`Mapping`.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Any


@dataclass(frozen=True)
class Axis:
    """One list that a task expands over.

    :param sources: The XComs, as task ID and key, whose positions it has. ``zip`` has several.
    :param parts: The lists that ``concat`` joins.
    :param items: The values of a literal list.
    """

    sources: frozenset[tuple[str, str]] = frozenset()
    parts: tuple[Axis, ...] = ()
    items: tuple[Any, ...] | None = None

    @classmethod
    def zipped(cls, axes: Iterable[Axis]) -> Axis:
        """Return the axis of a ``zip``."""
        return cls(frozenset(source for axis in axes for source in axis.sources))

    def matches(self, other: Axis) -> bool:
        """Return whether each position refers to the same item in both lists."""
        if self.items is not None and other.items is not None:
            # A list of subjects may describe a list of values, so only a moved item shows a mismatch.
            own, others = ([*map(_values, items)] for items in (self.items, other.items))
            moved = (mine != theirs and mine in others for mine, theirs in zip(own, others, strict=False))
            return len(self.items) == len(other.items) and not any(moved)
        return bool(self.sources & other.sources) or (
            bool(self.parts) and _all_match(self.parts, other.parts)
        )

    @property
    def producers(self) -> set[str]:
        """The IDs of all tasks that provide items."""
        return {name for name, _ in self.sources}.union(*(part.producers for part in self.parts))

    @property
    def producer(self) -> str | None:
        """The ID of the task whose XCom this is, if there is exactly one."""
        return next(iter(self.sources))[0] if len(self.sources) == 1 else None


@dataclass(frozen=True)
class Mapping:
    """How a task is expanded.

    :param groups: The IDs of the mapped task groups that contain it, outermost first.
    :param axes: The lists of those groups and of the task. Their cross product gives the map indexes.
    :param needs_all: Whether its trigger rule is ``all_success``.
    """

    task_id: str
    groups: tuple[str, ...] = ()
    axes: tuple[Axis, ...] = ()
    needs_all: bool = True

    @property
    def producers(self) -> set[str]:
        """The IDs of all tasks that provide items."""
        return {name for axis in self.axes for name in axis.producers}

    def has_only_results_of(self, other: Mapping) -> bool:
        """Return whether an instance of *other* that returns nothing leaves no item in this task."""
        return other.task_id in self.producers and not _zips(self, other.task_id.__eq__)

    def shares_group_with(self, other: Mapping) -> bool:
        """Return whether a mapped task group contains both tasks."""
        return bool(self.groups) and self.groups[:1] == other.groups[:1]

    def is_aligned_with(self, other: Mapping) -> bool:
        """Return whether each map index refers to the same item in both tasks."""
        if _in_same_group(self, other):
            return True
        return bool(self.axes) and _all_match(_varying(self.axes), _varying(other.axes)) and bool(other.axes)


class Relation(Enum):
    """Which instances of a downstream task one instance of a deciding task decides on."""

    #: All of them, together with the other instances of the deciding task.
    SHARED = "shared"
    #: The one with the same map index.
    SAME_INDEX = "same index"
    #: None, because the task expands over results that an excluded item does not produce.
    FILTERED = "filtered"
    #: Any of them might be the excluded item.
    UNMATCHED = "unmatched"


def relation(
    decider: Mapping,
    target: Mapping,
    *,
    withholds: bool,
    excluded: Container[str],
    mapping_of: Callable[[str], Mapping],
) -> Relation:
    """Return how a decision of one instance of *decider* applies to *target*.

    :param withholds: Whether *decider* has no return value for a rejected item.
    :param excluded: The IDs of all tasks that the decision excludes.
    """

    def is_filtered(axis: Axis) -> bool:
        if axis.parts:
            repeats_input = any(part.matches(own) for part in axis.parts for own in decider.axes)
            return any(map(is_filtered, axis.parts)) and not repeats_input
        if axis.producer == decider.task_id:
            return withholds
        if axis.producer is None or axis.producer not in excluded:
            return False
        # A skipped instance has no return value either.
        return of(mapping_of(axis.producer)) in (Relation.SAME_INDEX, Relation.FILTERED)

    def of(task: Mapping) -> Relation:
        if not decider.axes or not task.axes:
            return Relation.SHARED
        if not _in_same_group(task, decider) and _zips(
            task, lambda name: withholds if name == decider.task_id else name in excluded
        ):
            return Relation.UNMATCHED  # One of the zipped lists lacks an item, so the others have moved.
        if task.is_aligned_with(decider):
            return Relation.SAME_INDEX
        if any(map(is_filtered, task.axes)):
            return Relation.FILTERED
        return Relation.SAME_INDEX if _expands_over(task, decider) else Relation.UNMATCHED

    return of(target)


def _expands_over(task: Mapping, producer: Mapping) -> bool:
    """Return whether *task* has one instance for each instance of *producer*.

    With other trigger rules, an instance may be skipped and return nothing, so that later items move.
    """
    return task.needs_all and [axis.producer for axis in _varying(task.axes)] == [producer.task_id]


def votes_needed(reject_policy: str, instances: int) -> int:
    """Return how many instances of a mapped task must agree to exclude a shared task."""
    return {"majority": instances // 2 + 1, "all": instances}.get(reject_policy, 1)


def _values(item: Any) -> list[Any]:
    """Ignore the names of arguments, which differ between tasks that use ``expand_kwargs``."""
    return list(item.values()) if isinstance(item, dict) else [item]


def _in_same_group(task: Mapping, other: Mapping) -> bool:
    return bool(task.groups) and task.groups == other.groups


def _zips(task: Mapping, matches: Callable[[str], bool]) -> bool:
    """Return whether *task* expands over a ``zip`` with the result of a matching task."""
    return any(matches(name) for axis in task.axes if len(axis.sources) > 1 for name, _ in axis.sources)


def _varying(axes: Sequence[Axis]) -> list[Axis]:
    return [axis for axis in axes if axis.items is None or len(axis.items) != 1]


def _all_match(axes: Sequence[Axis], others: Sequence[Axis]) -> bool:
    return len(axes) == len(others) and all(map(Axis.matches, axes, others))
