"""Relative time formatting."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from airflow_handoff._utils.text import format_time_distance
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.server.pages.localization import format_deadline

NOW = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize(
    ("seconds", "words"),
    [
        (3 * 86_400 + 5, "in 3 days"),
        (47 * 3_600, "in 47 hours"),
        (119 * 60, "in 119 minutes"),
        (70, "in a moment"),
        (0, "just now"),
        (-119, "just now"),
        (-2 * 3_600, "2 hours ago"),
    ],
)
def test_relative_time_uses_whole_units(seconds: int, words: str) -> None:
    """It rounds down and uses at least two of a unit."""
    assert format_time_distance(NOW + timedelta(seconds=seconds), NOW) == words


@pytest.mark.parametrize(
    ("days", "zone", "words"),
    [
        (1, "UTC", "tomorrow, 06:35 UTC"),
        (4, "Europe/Berlin", "Monday, 07:35"),
        (9, "Europe/Berlin", "10. Jan. 2026, 07:35"),
    ],
)
def test_deadline_has_its_hour(days: int, zone: str, words: str) -> None:
    """A day alone suggests that there is time until its end."""
    deadline = NOW + timedelta(days=days, hours=6, minutes=35)
    assert format_deadline(deadline, Formats("de", ZoneInfo(zone)), NOW) == words
