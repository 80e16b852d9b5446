"""Relative time formatting."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

import pytest

from airflow_handoff.server.pages.localization import format_relative_time

NOW = datetime(2026, 1, 1, tzinfo=timezone.utc)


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
    assert format_relative_time(NOW + timedelta(seconds=seconds), NOW) == words
