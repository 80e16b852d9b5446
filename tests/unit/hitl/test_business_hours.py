"""Adding working time to an instant."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.hitl.business_hours import BusinessHours

OFFICE: dict[str, Any] = {"start": "09:00", "end": "17:00"}
NIGHT: dict[str, Any] = {"start": "22:00", "end": "06:00", "weekdays": ["sat"]}


@pytest.mark.parametrize(
    ("calendar", "start", "hours", "end"),
    [
        pytest.param(OFFICE, "01-15 16:00+01", 2, "01-18 10:00+01", id="weekend"),
        pytest.param(OFFICE, "01-14 20:00+01", 8, "01-15 17:00+01", id="after hours"),
        pytest.param({**OFFICE, "start": "09:00+01:00"}, "07-16 16:00+02", 2, "07-19 10:00+02", id="offset"),
        pytest.param({}, "01-15 16:00+01", 24, "01-18 16:00+01", id="whole days"),
        pytest.param({"holidays": ["2027-01-18"]}, "01-15 16:00+01", 24, "01-19 16:00+01", id="day off"),
        pytest.param({"country": "DE-BY"}, "01-05 16:00+01", 24, "01-07 16:00+01", id="regional holiday"),
        pytest.param({**OFFICE, "country": "DE"}, "03-25 16:00+01", 2, "03-30 10:00+02", id="Easter and DST"),
        pytest.param(OFFICE, "10-29 16:00+02", 2, "11-01 10:00+01", id="DST ends"),
        pytest.param(NIGHT, "03-27 22:00+01", 7, "03-28 06:00+02", id="short night"),
        pytest.param(NIGHT, "10-31 01:00+02", 6, "10-31 06:00+01", id="long night"),
    ],
)
def test_only_working_time_counts(calendar: dict[str, Any], start: str, hours: int, end: str) -> None:
    """The dates are in 2027."""
    first, last = (datetime.fromisoformat(f"2027-{text}:00") for text in (start, end))
    assert BusinessHours(timezone="Europe/Berlin", **calendar).add(first, timedelta(hours=hours)) == last


durations = st.timedeltas(timedelta(seconds=1), timedelta(days=5))


@given(st.integers(1_700_000_000, 1_900_000_000), durations, durations, st.sampled_from([OFFICE, NIGHT, {}]))
def test_durations_add_up(start: int, first: timedelta, second: timedelta, calendar: dict[str, Any]) -> None:
    """Two steps end at the same time as one, and never before the clock would."""
    add, at = (
        BusinessHours(timezone="America/New_York", **calendar).add,
        datetime.fromtimestamp(start, UTC),
    )
    assert add(add(at, first), second) == add(at, first + second) >= at + first + second


@pytest.mark.parametrize("wrong", [{"timezone": "Berlin"}, {"country": "XX"}, {"weekdays": []}])
def test_invalid_calendars_are_rejected(wrong: dict[str, Any]) -> None:
    """This happens when the Dag is parsed."""
    with pytest.raises(ValueError, match=r"time zone|country|weekdays"):
        BusinessHours(**{"timezone": "UTC", **wrong})


@pytest.mark.parametrize(
    ("written", "read"),
    [
        (9, "09:00"),
        ("9", "09:00"),
        ("9:30", "09:30"),
        (" 17:00:00", "17:00"),
        (24, "00:00"),
        ("24:00", "00:00"),
    ],
)
def test_an_integer_is_read_as_an_hour(written: Any, read: str) -> None:
    """An integer is interpreted as an hour of the day."""
    assert f"{BusinessHours(timezone='UTC', end=written).end:%H:%M:%S}" == f"{read}:00"


@pytest.mark.parametrize(
    "written", [9.5, True, 25, 900, "0900", "9.30", "9am", "24:30", timedelta(hours=9), -1]
)
def test_other_spellings_of_a_time_are_errors(written: Any) -> None:
    """A time in an unsupported format raises an error instead of being guessed."""
    with pytest.raises(ValueError, match="start"):
        BusinessHours(timezone="UTC", start=written)
