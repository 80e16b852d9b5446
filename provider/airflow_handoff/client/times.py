"""Parse and format timestamps for the CLI."""

from __future__ import annotations

import re
from datetime import UTC, datetime

import click

from airflow_handoff._utils.text import format_time_distance
from airflow_handoff._utils.timestamps import assume_utc, parse_timestamp

_NUMBER = re.compile(r"[-+]?[\d.]+")
#: As Unix time, a number such as 20270115 would silently stand for a day in 1970.
_UNIX_TIME = re.compile(r"0|\d{9,}(\.\d*)?")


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
        return self._parse_iso(text).astimezone(UTC)

    def _parse_iso(self, text: str) -> datetime:
        if _NUMBER.fullmatch(text):
            raise ValueError(text)
        timestamp = _parse_datetime(text)
        is_date = len(text) <= len("YYYY-MM-DD")
        if self.end_of_day and is_date:
            return timestamp.replace(hour=23, minute=59, second=59)
        return timestamp


class RangeBound(Timestamp):
    """The lower bound of a time filter or, with *end_of_day*, the upper bound. Also accepts Unix time.

    A value without an offset may be meant as UTC or as local time. With the wider range, no row is lost.
    """

    def _parse_to_utc(self, text: str) -> datetime:
        if _UNIX_TIME.fullmatch(text):
            return _parse_datetime(text)
        timestamp = self._parse_iso(text)
        candidates = {timestamp.astimezone(UTC), assume_utc(timestamp).astimezone(UTC)}
        widest = max(candidates) if self.end_of_day else min(candidates)
        if len(candidates) > 1:
            click.echo(
                f"handoff: {text!r} is ambiguous. Using {widest.isoformat()}, which gives the wider range. "
                "Specify a time with an offset to avoid this warning.",
                err=True,
            )
        return widest


def _parse_datetime(text: str) -> datetime:
    from pydantic import TypeAdapter  # It would slow down the commands that take no time.

    return TypeAdapter(datetime).validate_python(text)


def format_relative_time(text: str | None) -> str:
    """Format a timestamp as ``3 minutes ago`` or ``in 3 hours``. Invalid input is returned unchanged."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    return format_time_distance(timestamp)


def format_local_time(text: str | None) -> str:
    """Format a timestamp in local time. Invalid input is returned unchanged."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    return f"{timestamp.astimezone():%Y-%m-%d %H:%M:%S}"


def format_time_with_age(text: str | None) -> str:
    """Format a timestamp like :func:`format_local_time`, adding the time zone and the relative time."""
    timestamp = parse_timestamp(text)
    if timestamp is None:
        return text or ""
    return f"{format_local_time(text)} {timestamp.astimezone():%Z} ({format_relative_time(text)})"
