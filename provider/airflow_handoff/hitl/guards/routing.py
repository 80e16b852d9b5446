"""The records that a deciding task leaves for the start check."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from airflow_handoff._schema import formats

#: The trigger rules that need one successful parent.
NEED_ONE_SUCCESS = ("one_success", "all_done_min_one_success", "none_failed_min_one_success")


@dataclass(frozen=True)
class Routing:
    """What one instance of a HITL task or summary decided about its downstream tasks.

    :param skipped: The excluded tasks, at any level.
    :param followed: If set, all other direct downstream tasks are excluded, even ones that are added later.
    :param all_levels: Whether indirect downstream tasks that are added later are excluded too.
    :param reject_policy: How many map indexes must agree to exclude a task that they share.
    :param absent: The excluded tasks that have no instance for this item, so that none of theirs is skipped.
    """

    skipped: frozenset[str]
    followed: frozenset[str] | None = None
    all_levels: bool = False
    reject_policy: str = "any"
    absent: frozenset[str] = frozenset()

    def excludes(self, task_id: str, children: Collection[str]) -> bool:
        """Return whether a downstream task is excluded, given the deciding task's direct downstream tasks."""
        if task_id in self.skipped:
            return True
        if task_id in children:
            return self.followed is not None and task_id not in self.followed
        return self.all_levels

    def serialize(self) -> dict[str, Any]:
        """Return the value of the XCom."""
        return {
            "version": formats.ROUTING.version,
            "skipped": sorted(self.skipped),
            "followed": None if self.followed is None else sorted(self.followed),
            "all_levels": self.all_levels,
            "reject_policy": self.reject_policy,
            "absent": sorted(self.absent),
        }

    @classmethod
    def parse(cls, xcom_value: Mapping[str, Any]) -> Routing:
        """Read the XCom, or Airflow's ``skipmixin_key``, which has only ``skipped`` and ``followed``."""
        formats.ROUTING.check_version(xcom_value)
        followed = xcom_value.get("followed")
        return cls(
            skipped=frozenset(xcom_value.get("skipped") or ()),
            followed=None if followed is None else frozenset(followed),
            all_levels=bool(xcom_value.get("all_levels")),
            reject_policy=xcom_value.get("reject_policy", "any"),
            absent=frozenset(xcom_value.get("absent") or ()),
        )


@dataclass(frozen=True)
class ItemMatches:
    """How the mapped tasks downstream of a mapped deciding task, outside its group, relate to its items.

    :param same: The tasks with the same map indexes, each with the tasks that must have as many instances as
        the deciding task for that to hold.
    :param results: The tasks that have no instance for an item whose request has not succeeded.
    :param related: The tasks that expand over the same lists, in any arrangement.
    :param unknown: The tasks that were added after the records, which do not cover them. It is not stored.
    """

    same: Mapping[str, frozenset[str]] = field(default_factory=dict)
    results: frozenset[str] = frozenset()
    related: frozenset[str] = frozenset()
    unknown: frozenset[str] = frozenset()

    def merge_with(self, other: ItemMatches) -> ItemMatches:
        """Return what the records of two instances agree on. They differ if the Dag was edited in between."""
        same = {
            name: tasks_to_count | other.same[name]
            for name, tasks_to_count in self.same.items()
            if name in other.same
        }
        return ItemMatches(same, self.results & other.results, self.related | other.related)

    def confirm_counts(self, counts: Mapping[str, int], expected: int) -> ItemMatches:
        """Keep the matches whose tasks have the *expected* number of instances."""
        same = {
            name: tasks_to_count
            for name, tasks_to_count in self.same.items()
            if all(counts.get(task_id) == expected for task_id in tasks_to_count)
        }
        return replace(self, same=same)

    def serialize(self) -> dict[str, Any]:
        """Return the value of the XCom."""
        return {
            "version": formats.ITEMS.version,
            "same": {name: sorted(tasks_to_count) for name, tasks_to_count in sorted(self.same.items())},
            "results": sorted(self.results),
            "related": sorted(self.related),
        }

    @classmethod
    def parse(cls, xcom_value: Mapping[str, Any]) -> ItemMatches:
        """Read the XCom."""
        formats.ITEMS.check_version(xcom_value)
        same = {name: frozenset(tasks_to_count) for name, tasks_to_count in xcom_value["same"].items()}
        return cls(same, frozenset(xcom_value["results"]), frozenset(xcom_value["related"]))


def count_votes_needed(reject_policy: str, instances: int) -> int:
    """Return how many instances of a mapped task must agree to exclude a shared task."""
    if reject_policy == "majority":
        return instances // 2 + 1
    if reject_policy == "all":
        return instances
    return 1
