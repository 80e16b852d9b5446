"""Read the JSON values of cells as text, numbers and dates, for searching, sorting, filtering and summing."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, tzinfo
from decimal import Decimal
from typing import Any

from pydantic import TypeAdapter

from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import to_decimal
from airflow_handoff.hitl.presentation.text import build_natural_sort_key

_ISO_DATE = re.compile(r"\d{4}-\d\d-\d\d")
_DATETIME = TypeAdapter(datetime)
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def is_empty(value: object) -> bool:
    """Return whether a cell is null, blank, or an empty list or object."""
    if isinstance(value, str):
        return not value.strip()
    return value in (None, [], {})


def is_nested(value: object) -> bool:
    """Return whether a cell is a list or an object, which cannot be edited."""
    return isinstance(value, dict | list)


def parse_number(value: object) -> Decimal | None:
    """Return the exact number in a cell, or ``None`` if it has none."""
    try:
        return to_decimal(value)
    except ValueError:
        return None


def parse_date(value: object, zone: tzinfo) -> date | None:
    """Return the date in a cell, or ``None`` if it has none. An instant is converted to *zone*."""
    if not isinstance(value, str) or not _ISO_DATE.match(value):
        return None
    try:
        timestamp = _DATETIME.validate_python(value)
        if timestamp.tzinfo:
            timestamp = timestamp.astimezone(zone)
        return timestamp.date()
    except (ValueError, OverflowError):
        return None


def build_sort_key(value: object) -> tuple[Any, ...]:
    """Order numbers, instants, times and durations by value, and before text. An empty cell has no rank."""
    if is_empty(value):
        return ()
    if (number := parse_number(value)) is not None:
        return 0, number
    for rank, (pattern, measure) in enumerate(_TEMPORAL_FORMATS, 1):
        if isinstance(value, str) and pattern.match(value):
            with suppress(ValueError):
                return rank, measure(value)
    return len(_TEMPORAL_FORMATS) + 1, build_text_sort_key(value)


def _measure_instant(text: str) -> timedelta:
    return assume_utc(_DATETIME.validate_python(text)) - _EPOCH


def _measure_time_of_day(text: str) -> timedelta:
    return _measure_instant(f"2000-01-01T{text}")


_TEMPORAL_FORMATS: tuple[tuple[re.Pattern[str], Callable[[str], timedelta]], ...] = (
    (_ISO_DATE, _measure_instant),
    (re.compile(r"\d\d:\d\d"), _measure_time_of_day),
    (re.compile(r"-?PT?\d"), TypeAdapter(timedelta).validate_python),
)


def build_text_sort_key(value: object) -> str:
    """Order any cell as text."""
    return build_natural_sort_key(to_text(value))


def measure_bytes(value: object) -> int:
    """Return the length of a cell in bytes."""
    return len(to_text(value).encode(errors="replace"))
