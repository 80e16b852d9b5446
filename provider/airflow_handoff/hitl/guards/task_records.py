"""What is stored about the current attempt of a deciding task."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff._schema.entries import Details, Outcome
from airflow_handoff._schema.keys import Event, XCom
from airflow_handoff.hitl.guards.edits import OtherVersion

OUTCOME_KEYS = (XCom.OUTCOME, XCom.OUTCOME_SUMMARY)


@dataclass(frozen=True)
class TaskRecords:
    """What is stored about the current attempt of one instance.

    :param is_suspended: Whether it still has the method to resume with, as after a mark.
    :param has_request: Whether it has a HITL row.
    :param chosen: The options that a user chose in that row.
    :param xcoms: Its XComs by key. The value is ``None`` if only their existence matters.
    :param entries: The details of its audit log entries, by event.
    :param made_in: The Dag version in which it finished, if that matters and is not the current one.
    :param asked_in: The Dag version in which its request opened, if that matters and is not the current one.
    """

    state: str | None
    has_started: bool = True
    is_suspended: bool = False
    try_number: int = 1
    has_request: bool = False
    chosen: Collection[str] = ()
    xcoms: dict[str, Any] = field(default_factory=dict)
    entries: dict[str, Details] = field(default_factory=dict)
    made_in: OtherVersion | None = None
    asked_in: OtherVersion | None = None

    @property
    def outcomes(self) -> list[Any]:
        """The records of how its request ended."""
        outcomes = [self.xcoms[key] for key in OUTCOME_KEYS if key in self.xcoms]
        entry = self.entries.get(Event.OUTCOME)
        if isinstance(entry, Outcome):
            outcomes.append({"outcome": entry.outcome, "code": entry.code})
        return outcomes

    @property
    def routing(self) -> Mapping[str, Any] | None:
        """Handoff's record of the excluded tasks, unless it excludes nothing and Airflow's does.

        Only Airflow's is written by 0.2.0, by programs, and by subclasses that override ``skip``.
        """
        values = (self.xcoms.get(XCom.ROUTING), self.xcoms.get(XCom.SKIPPED))
        routings = [value for value in values if isinstance(value, Mapping)]
        for routing in routings:
            if routing.get("skipped") or routing.get("followed") is not None:
                return routing
        return routings[0] if routings else None

    @property
    def followed(self) -> frozenset[str] | None:
        """The direct downstream tasks that it has followed, if its record excludes all others."""
        names = (self.routing or {}).get("followed")
        return frozenset(map(str, names)) if isinstance(names, list) else None
