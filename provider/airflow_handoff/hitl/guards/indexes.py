"""Match the map indexes of a deciding task with those of its downstream tasks.

Only a parsed Dag can be matched. The order of the arguments of ``expand`` determines the indexes, and
PostgreSQL reorders them in a serialized Dag. The API server therefore reads the recorded :class:`Items`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from airflow_handoff.hitl.guards.routing import Items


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
    def contents(self) -> set[Any]:
        """The XComs and the literal values that it consists of."""
        values = (value for item in self.items or () for value in _values(item))
        return {*self.sources, *values}.union(*(part.contents for part in self.parts))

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

    def shares_group_with(self, other: Mapping) -> bool:
        """Return whether a mapped task group contains both tasks."""
        return bool(self.groups) and self.groups[:1] == other.groups[:1]

    def is_in_group_of(self, other: Mapping) -> bool:
        """Return whether both tasks are in the same mapped task groups, and so have the same indexes."""
        return bool(self.groups) and self.groups == other.groups


class Matcher:
    """Relates the tasks downstream of a mapped deciding task to it.

    :param downstream: The IDs of all its downstream tasks.
    :param mapping_of: Returns the mapping of any task of the Dag.
    :param withholds: Whether it has no return value for a rejected item.
    """

    def __init__(
        self,
        decider: Mapping,
        downstream: Collection[str],
        mapping_of: Callable[[str], Mapping],
        *,
        withholds: bool,
    ) -> None:
        self.decider = decider
        self.downstream = downstream
        self.mapping_of = mapping_of
        self.withholds = withholds

    def items(self) -> Items:
        """Describe the mapped downstream tasks outside the deciding task's group."""
        tasks = [one for one in map(self.mapping_of, self.downstream) if one.axes]
        tasks = [one for one in tasks if not one.is_in_group_of(self.decider)]
        same = {one.task_id: names for one in tasks if (names := self.to_count(one)) is not None}
        own = self._contents(self.decider)
        return Items(
            same,
            results=frozenset(one.task_id for one in tasks if self._lacks(one, {self.decider.task_id})),
            related=frozenset(one.task_id for one in tasks if own & self._contents(one)),
        )

    def to_count(self, task: Mapping) -> frozenset[str] | None:
        """Return the tasks that need as many instances as the decider for *task* to have its indexes.

        An instance that returns nothing moves the later items of a task that expands over it, and a short
        ``zip`` moves those of a cross product. ``None`` means that the indexes cannot be matched.
        """
        gaps = {name for name in self.downstream if self.mapping_of(name).axes} if _zipped(task) else set()
        if _zipped(task) & (gaps | ({self.decider.task_id} if self.withholds else set())):
            return None  # A rejection would move the items of one of the zipped lists.
        own = self._lineage(self.decider)
        others = self._lineage(task)
        for mine, theirs in sorted(product(range(len(own)), range(len(others))), key=sum):
            axes = _varying(own[mine].axes)
            if _all_match(axes, _varying(others[theirs].axes)):
                on_the_way = (*own[: mine + 1], *others[: theirs + 1]) if mine or theirs or axes[1:] else ()
                return frozenset(one.task_id for one in on_the_way) - {self.decider.task_id}
        return None

    def absent(self, excluded: Collection[str], *, has_result: bool) -> frozenset[str]:
        """Return those of the excluded tasks that have no instance for the decided item."""
        if not self.decider.axes:
            return frozenset()
        tasks = [one for one in map(self.mapping_of, excluded) if one.axes]
        tasks = [one for one in tasks if not one.is_in_group_of(self.decider)]
        # A skipped instance has no return value either.
        empty = {name for name in excluded if self.mapping_of(name).is_in_group_of(self.decider)}
        empty |= {one.task_id for one in tasks if self.to_count(one) is not None}
        empty |= set() if has_result else {self.decider.task_id}
        found: set[str] = set()
        while new := {one.task_id for one in tasks if self._lacks(one, empty | found)} - found:
            found |= new
        return frozenset(found)

    def _lacks(self, task: Mapping, producers: Collection[str]) -> bool:
        """Return whether *task* has no instance for an item for which *producers* return nothing."""

        def lacks(axis: Axis) -> bool:
            repeats_input = any(part.matches(own) for part in axis.parts for own in self.decider.axes)
            return axis.producer in producers or (any(map(lacks, axis.parts)) and not repeats_input)

        return any(map(lacks, task.axes)) and _zipped(task).isdisjoint(producers)

    def _lineage(self, task: Mapping) -> list[Mapping]:
        """Return *task*, and each mapped task that the previous one has one instance for each result of.

        With a trigger rule other than ``all_success``, skipped instances are expected to leave gaps.
        """
        found = [task]
        while task.needs_all and len(axes := _varying(task.axes)) == 1 and axes[0].producer:
            producer = self.mapping_of(axes[0].producer)
            if not producer.axes or producer.shares_group_with(task):
                break
            found.append(task := producer)
        return found

    def _contents(self, task: Mapping) -> set[Any]:
        """Return the lists that the items of a task come from, also through other mapped tasks."""
        found = {one for axis in _varying(task.axes) for one in axis.contents}
        producers = task.producers - {self.decider.task_id, *self.downstream}
        return found.union(*(self._contents(self.mapping_of(name)) for name in producers))


def _values(item: Any) -> list[str]:
    """Ignore the names and the order of arguments, which differ between tasks that use ``expand_kwargs``."""
    return sorted(map(repr, item.values() if isinstance(item, dict) else [item]))


def _zipped(task: Mapping) -> set[str]:
    """Return the IDs of the tasks whose results *task* zips with another list."""
    return {name for axis in task.axes if len(axis.sources) > 1 for name, _ in axis.sources}


def _varying(axes: Sequence[Axis]) -> list[Axis]:
    return [axis for axis in axes if axis.items is None or len(axis.items) != 1]


def _all_match(axes: Sequence[Axis], others: Sequence[Axis]) -> bool:
    """Match lists one by one. Two pairs of literal lists that agree only in length could be swapped."""
    by_length = sum(own.items != other.items for own, other in zip(axes, others, strict=False))
    return len(axes) == len(others) and by_length <= 1 and all(map(Axis.matches, axes, others))
