"""State where a request comes from, with only what tells it from similar requests."""

from __future__ import annotations

import re
from datetime import UTC, datetime, time, tzinfo
from typing import NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_datetime, format_day
from airflow_handoff.hitl.presentation.text import humanize_id

_GENERATED_RUN_ID = re.compile(
    r"(manual|scheduled|backfill|asset_[a-z]+|operator_triggered)__\d{4}-\d\d-\d\dT"
)


class Origin(NamedTuple):
    """What Airflow knows about the task instance of a request.

    :param dag_name: The display name of its Dag.
    :param item_name: Its rendered map index.
    :param is_name_shared: Whether the reader could take the Dag's name for that of another Dag.
    :param schedule_zone: The time zone of its timetable, if that is known.
    """

    dag_id: str
    run_id: str
    map_index: int = -1
    iteration: int | None = None
    dag_name: str | None = None
    item_name: str | None = None
    partition_key: str | None = None
    run_type: str | None = None
    logical_date: datetime | None = None
    is_name_shared: bool = False
    schedule_zone: tzinfo = UTC

    def describe(self, formats: Formats) -> str:
        """Return a line such as ``Monthly payments · Jan 1, 2027 · item 3``."""
        name = format_dag_name(self.dag_id, self.dag_name)
        parts = [f"{name} ({self.dag_id})" if self.is_name_shared else name, self.partition_key]
        parts.append(self.format_schedule(formats))
        if not _GENERATED_RUN_ID.match(self.run_id):
            parts.append(self.run_id)
        if self.map_index >= 0:
            parts.append(self.item_name or f"item {self.map_index + 1}")
        if self.iteration:
            parts.append(f"iteration {self.iteration}")
        return " · ".join(filter(None, parts))

    def format_schedule(self, formats: Formats) -> str:
        """Return the date of a scheduled run. A daily one has its own day, wherever the reader is."""
        if self.logical_date is None or self.run_type not in ("scheduled", "backfill"):
            return ""
        local = self.logical_date.astimezone(self.schedule_zone)
        if local.time() == time():
            return format_day(local.date(), formats)
        return format_datetime(self.logical_date, formats)


def format_dag_name(dag_id: str, display_name: str | None) -> str:
    """Return a Dag's display name, or else its ID in words."""
    return display_name if display_name and display_name != dag_id else humanize_id(dag_id)
