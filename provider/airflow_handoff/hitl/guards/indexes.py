"""Match the map indexes of a deciding task with those of its downstream tasks.

Only a parsed Dag can be matched. The order of the arguments of ``expand`` determines the indexes, and
PostgreSQL reorders them in a serialized Dag. The API server therefore reads the stored :class:`ItemMatches`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from airflow_handoff.hitl.guards.routing import ItemMatches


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
    def from_zip(cls, axes: Iterable[Axis]) -> Axis:
        """Return the axis of a ``zip``."""
        return cls(frozenset(source for axis in axes for source in axis.sources))

    def matches(self, other: Axis) -> bool:
        """Return whether each position refers to the same item in both lists."""
        if self.items is not None and other.items is not None:
            # A list of subjects may describe a list of values, so only a moved item shows a mismatch.
            own_items = [_list_item_values(item) for item in self.items]
            other_items = [_list_item_values(item) for item in other.items]
            if len(own_items) != len(other_items):
                return False
            pairs = zip(own_items, other_items, strict=True)
            return not any(item != other_item and item in other_items for item, other_item in pairs)
        if self.sources & other.sources:
            return True
        return bool(self.parts) and _axes_match(self.parts, other.parts)

    @property
    def producers(self) -> set[str]:
        """The IDs of all tasks that provide items."""
        return {name for name, _ in self.sources}.union(*(part.producers for part in self.parts))

    @property
    def contents(self) -> set[tuple[str, str] | str]:
        """The XComs and the literal values that it consists of."""
        values = (value for item in self.items or () for value in _list_item_values(item))
        contents: set[tuple[str, str] | str] = {*self.sources, *values}
        return contents.union(*(part.contents for part in self.parts))

    @property
    def producer(self) -> str | None:
        """The ID of the task whose XCom this is, if there is exactly one."""
        if len(self.sources) != 1:
            return None
        task_id, _ = next(iter(self.sources))
        return task_id


@dataclass(frozen=True)
class TaskMapping:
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

    def shares_group_with(self, other: TaskMapping) -> bool:
        """Return whether a mapped task group contains both tasks."""
        return bool(self.groups) and self.groups[:1] == other.groups[:1]

    def has_same_groups(self, other: TaskMapping) -> bool:
        """Return whether both tasks are in the same mapped task groups, and so have the same indexes."""
        return bool(self.groups) and self.groups == other.groups


@dataclass(frozen=True, eq=False)
class IndexMatcher:
    """Relates the tasks downstream of a mapped deciding task to it.

    :param downstream: The IDs of all its downstream tasks.
    :param get_mapping: Returns the mapping of any task of the Dag.
    :param withholds: Whether it has no return value for a rejected item.
    """

    decider: TaskMapping
    downstream: Collection[str]
    get_mapping: Callable[[str], TaskMapping]
    withholds: bool

    def match_items(self) -> ItemMatches:
        """Describe the mapped downstream tasks outside the deciding task's group."""
        tasks = self._list_mapped_outside_group(self.downstream)
        same = {}
        for task in tasks:
            tasks_to_count = self.find_tasks_to_count(task)
            if tasks_to_count is not None:
                same[task.task_id] = tasks_to_count
        decider_sources = self._collect_item_sources(self.decider)
        return ItemMatches(
            same,
            results=frozenset(
                mapping.task_id for mapping in tasks if self._lacks_instance(mapping, {self.decider.task_id})
            ),
            related=frozenset(
                mapping.task_id for mapping in tasks if decider_sources & self._collect_item_sources(mapping)
            ),
        )

    def find_tasks_to_count(self, task: TaskMapping) -> frozenset[str] | None:
        """Return the tasks that need as many instances as the decider for *task* to have its indexes.

        An instance that returns nothing moves the later items of a task that expands over it, and a short
        ``zip`` moves those of a cross product. ``None`` means that the indexes cannot be matched.
        In ``ask[prepare[items]] >> pay[items]``, ``prepare`` must have returned a value for every item.
        """
        if zipped_producers := _find_zipped_producers(task):
            producers_with_gaps = {name for name in self.downstream if self.get_mapping(name).axes}
            if self.withholds:
                producers_with_gaps.add(self.decider.task_id)
            if zipped_producers & producers_with_gaps:
                return None  # A rejection would move the items of one of the zipped lists.
        decider_lineage = self._trace_lineage(self.decider)
        task_lineage = self._trace_lineage(task)
        depths = product(range(len(decider_lineage)), range(len(task_lineage)))
        for decider_depth, task_depth in sorted(depths, key=sum):  # The nearest common input comes first.
            axes = _drop_single_item_axes(decider_lineage[decider_depth].axes)
            if not _axes_match(axes, _drop_single_item_axes(task_lineage[task_depth].axes)):
                continue
            if decider_depth == task_depth == 0 and len(axes) <= 1:
                return frozenset()  # Both expand directly over the same list.
            on_the_way = (*decider_lineage[: decider_depth + 1], *task_lineage[: task_depth + 1])
            return frozenset(mapping.task_id for mapping in on_the_way) - {self.decider.task_id}
        return None

    def find_absent_tasks(self, excluded: Collection[str], *, has_result: bool) -> frozenset[str]:
        """Return those of the excluded tasks that have no instance for the decided item.

        In ``pay[review[items]]``, where ``review`` withholds a rejected result, that is ``pay``.
        """
        if not self.decider.axes:
            return frozenset()
        tasks = self._list_mapped_outside_group(excluded)
        # A skipped instance has no return value either.
        without_result = {name for name in excluded if self.get_mapping(name).has_same_groups(self.decider)}
        without_result |= {
            mapping.task_id for mapping in tasks if self.find_tasks_to_count(mapping) is not None
        }
        if not has_result:
            without_result.add(self.decider.task_id)
        absent_ids: set[str] = set()
        while True:  # A task without an instance has no result for the tasks that expand over it.
            lacking_ids = {
                task.task_id for task in tasks if self._lacks_instance(task, without_result | absent_ids)
            }
            if lacking_ids <= absent_ids:
                return frozenset(absent_ids)
            absent_ids |= lacking_ids

    def _list_mapped_outside_group(self, task_ids: Iterable[str]) -> list[TaskMapping]:
        tasks = map(self.get_mapping, task_ids)
        return [task for task in tasks if task.axes and not task.has_same_groups(self.decider)]

    def _lacks_instance(self, task: TaskMapping, producers: Collection[str]) -> bool:
        """Return whether *task* has no instance for an item for which *producers* return nothing."""

        def lacks_item(axis: Axis) -> bool:
            repeats_input = any(part.matches(own) for part in axis.parts for own in self.decider.axes)
            return axis.producer in producers or (any(map(lacks_item, axis.parts)) and not repeats_input)

        return any(map(lacks_item, task.axes)) and _find_zipped_producers(task).isdisjoint(producers)

    def _trace_lineage(self, task: TaskMapping) -> list[TaskMapping]:
        """Return *task*, the mapped task whose results it expands over, and so on upstream.

        With a trigger rule other than ``all_success``, skipped instances are expected to leave gaps.
        """
        lineage = [task]
        while task.needs_all:
            axes = _drop_single_item_axes(task.axes)
            if len(axes) != 1 or not axes[0].producer:
                break
            producer = self.get_mapping(axes[0].producer)
            if not producer.axes or producer.shares_group_with(task):
                break
            lineage.append(producer)
            task = producer
        return lineage

    def _collect_item_sources(self, task: TaskMapping) -> set[tuple[str, str] | str]:
        """Return the lists that the items of a task come from, also through other mapped tasks."""
        sources = {source for axis in _drop_single_item_axes(task.axes) for source in axis.contents}
        producers = task.producers - {self.decider.task_id, *self.downstream}
        return sources.union(*(self._collect_item_sources(self.get_mapping(name)) for name in producers))


def _list_item_values(item: object) -> list[str]:
    """Ignore the names and the order of arguments, which differ between tasks that use ``expand_kwargs``."""
    if isinstance(item, dict):
        return sorted(map(repr, item.values()))
    return [repr(item)]


def _find_zipped_producers(task: TaskMapping) -> set[str]:
    """Return the IDs of the tasks whose results *task* zips with another list."""
    return {name for axis in task.axes if len(axis.sources) > 1 for name, _ in axis.sources}


def _drop_single_item_axes(axes: Sequence[Axis]) -> list[Axis]:
    return [axis for axis in axes if axis.items is None or len(axis.items) != 1]


def _axes_match(axes: Sequence[Axis], others: Sequence[Axis]) -> bool:
    """Match lists one by one. Two pairs of literal lists that agree only in length could be swapped."""
    differing_lists = sum(own.items != other.items for own, other in zip(axes, others, strict=False))
    return len(axes) == len(others) and differing_lists <= 1 and all(map(Axis.matches, axes, others))
