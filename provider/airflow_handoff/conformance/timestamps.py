"""The timestamps of the simulated supervisor's data."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

#: The timestamp of a run, and of an asset's first event.
FIXED_TIMESTAMP = datetime(2026, 11, 30, 10, 0, tzinfo=UTC)


def get_event_time(index: int) -> datetime:
    """Return the timestamp of an asset's event, counting from 0."""
    return FIXED_TIMESTAMP + timedelta(minutes=index)
