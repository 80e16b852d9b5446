"""Parse and format timestamps for the CLI."""

from __future__ import annotations

import contextlib
import re
from datetime import datetime, timezone

import click

#: For each unit: the seconds below which it is used, its symbol, and its length in seconds.
_DURATION_UNITS = ((60, "s", 1), (3_600, "min", 60), (172_800, "h", 3_600), (float("inf"), "d", 86_400))


class Timestamp(click.ParamType):  # type: ignore[type-arg] # not generic in older click versions
    """An ISO 8601 date or time, converted to UTC. A value without an offset is in local time.

    :param end_of_day: Whether a date stands for the end of that day instead of the start.
    """

    name = "time"

    def __init__(self, end_of_day: bool = False) -> None:
        self.end_of_day = end_of_day

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the timestamp in RFC 3339 format."""
        try:
            return self._parse_to_utc(value.strip()).isoformat()
        except (ValueError, OverflowError):
            example = "such as YYYY-MM-DD or YYYY-MM-DDT18:00+01:00"
            self.fail(f"expected a date or a time, {example}, got {value!r}", param, ctx)

    def _parse_to_utc(self, text: str) -> datetime:
        return self._parse_iso(text).astimezone(timezone.utc)

    def _parse_iso(self, text: str) -> datetime:
        timestamp = datetime.fromisoformat(text.replace("Z", "+00:00"))
        is_date = len(text) <= len("YYYY-MM-DD")
        if self.end_of_day and is_date:
            return timestamp.replace(hour=23, minute=59, second=59)
        return timestamp


class RangeBound(Timestamp):
    """The lower bound of a time filter or, with *end_of_day*, the upper bound. Also accepts Unix time.

    Earlier versions disagreed on whether a value without an offset is UTC or local time. Using the wider
    range ensures that scripts written for either version lose no rows.
    """

    def _parse_to_utc(self, text: str) -> datetime:
        from pydantic import TypeAdapter

        candidates = set()
        with contextlib.suppress(ValueError):
            if not re.fullmatch(r"\d{9,}(\.\d*)?", text):  # Some Unix times also parse as compact ISO 8601.
                timestamp = self._parse_iso(text)
                candidates |= {timestamp, _default_to_utc(timestamp)}
        if not candidates or text.isdecimal():
            timestamp = TypeAdapter(datetime).validate_python(text)  # The API server uses the same parser.
            candidates.add(_default_to_utc(timestamp))
        candidates = {timestamp.astimezone(timezone.utc) for timestamp in candidates}
        widest = max(candidates) if self.end_of_day else min(candidates)
        if len(candidates) > 1:
            click.echo(
                f"handoff: {text!r} is ambiguous. Using {widest.isoformat()}, which gives the wider range. "
                "Specify a time with an offset to avoid this warning.",
                err=True,
            )
        return widest


def parse_timestamp(text: str | None) -> datetime | None:
    """Parse an RFC 3339 timestamp, or return ``None`` if it is invalid."""
    if not text:
        return None
    try:
        # Python 3.10 does not accept the Z suffix.
        timestamp = datetime.fromisoformat(text.replace("Z", "+00:00"))
    except ValueError:
        return None
    return _default_to_utc(timestamp)


def _default_to_utc(timestamp: datetime) -> datetime:
    if timestamp.tzinfo is None:
        return timestamp.replace(tzinfo=timezone.utc)
    return timestamp


def format_relative_time(text: str | None, now: datetime | None = None) -> str:
    """Format a timestamp as ``3 min ago`` or ``in 3 min``. Invalid input is returned unchanged."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    seconds = ((now or datetime.now(timezone.utc)) - timestamp).total_seconds()
    distance_seconds = abs(seconds)
    unit, unit_seconds = next(
        (unit, unit_seconds) for limit, unit, unit_seconds in _DURATION_UNITS if distance_seconds < limit
    )
    summary = f"{int(distance_seconds // unit_seconds)} {unit}"
    return f"{summary} ago" if seconds >= 0 else f"in {summary}"


def format_local_time(text: str | None) -> str:
    """Format a timestamp in local time. Invalid input is returned unchanged."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    return f"{timestamp.astimezone():%Y-%m-%d %H:%M:%S}"


def format_time_with_age(text: str | None, now: datetime | None = None) -> str:
    """Format a timestamp like :func:`format_local_time`, adding the time zone and the relative time."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    return f"{format_local_time(text)} {timestamp.astimezone():%Z} ({format_relative_time(text, now)})"
