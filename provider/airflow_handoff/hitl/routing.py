"""The record of which downstream tasks a decision excludes."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from airflow_handoff._store import formats


@dataclass(frozen=True)
class Routing:
    """What one instance of a HITL task or summary decided about its downstream tasks.

    :param skipped: The excluded tasks, at any level.
    :param followed: If set, all other direct downstream tasks are excluded, even ones that are added later.
    :param all_levels: Whether indirect downstream tasks that are added later are excluded too.
    :param reject_policy: How many map indexes must agree to exclude a task that they share.
    :param withholds: Whether the task has no return value.
    """

    skipped: frozenset[str]
    followed: frozenset[str] | None = None
    all_levels: bool = False
    reject_policy: str = "any"
    withholds: bool = False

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
            "withholds": self.withholds,
        }

    @classmethod
    def parse(cls, stored: Mapping[str, Any]) -> Routing:
        """Read the XCom, or Airflow's ``skipmixin_key``, which has only ``skipped`` and ``followed``."""
        formats.ROUTING.check(stored)
        followed = stored.get("followed")
        return cls(
            skipped=frozenset(stored.get("skipped") or ()),
            followed=None if followed is None else frozenset(followed),
            all_levels=bool(stored.get("all_levels")),
            reject_policy=stored.get("reject_policy", "any"),
            withholds=bool(stored.get("withholds")),
        )
