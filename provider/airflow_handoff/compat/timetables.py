"""Read the time zone of a Dag's schedule, for which timetables have no common attribute."""

from __future__ import annotations

from datetime import UTC, tzinfo
from typing import Any

import pendulum


def get_schedule_zone(dag: Any) -> tzinfo:
    """Return the time zone of the timetable, or else of the Dag."""
    timetable = getattr(dag, "timetable", None)
    timetable = getattr(timetable, "timetable", timetable)  # AssetOrTimeSchedule wraps one.
    # The timetables of MultipleCronTriggerTimetable share their zone.
    timetable, *_ = (
        getattr(timetable, "timetables", None) or getattr(timetable, "_timetables", None) or [timetable]
    )
    # The attribute is private in the timetables of Airflow's core.
    candidates = [getattr(timetable, name, None) for name in ("timezone", "_timezone")]
    for zone in (*candidates, getattr(dag, "timezone", None)):
        if isinstance(zone, str):
            return pendulum.timezone(zone)
        if isinstance(zone, tzinfo):
            return zone
    return UTC
