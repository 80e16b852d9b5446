"""Determine a user's locale and time zone, and format relative times."""

from __future__ import annotations

import re
import zoneinfo
from contextlib import suppress
from datetime import UTC, date, datetime, time, tzinfo

from babel import Locale, UnknownLocaleError
from babel.dates import format_date, format_time
from starlette.datastructures import QueryParams
from starlette.requests import Request

from airflow_handoff._utils.text import format_time_distance
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_day
from airflow_handoff.server.errors import ApiError

#: Set by the pages' script. Without JavaScript, times are in UTC.
ZONE_COOKIE = "handoff-zone"


def read_browser_formats(request: Request) -> Formats:
    """Return the browser's preferred formats."""
    zone = _parse_zone(request.cookies.get(ZONE_COOKIE))
    for preference in request.headers.get("accept-language", "").split(",")[:5]:
        tag = preference.partition(";")[0].strip()
        if locale := _parse_locale(tag):
            return Formats(locale, zone)
    return Formats("en", zone)


def read_submitted_formats(form_data: QueryParams) -> Formats:
    """Return the formats in which a submitted form was rendered, even if the preferences changed since."""
    return Formats(_parse_locale(form_data.get("locale", "")), _parse_zone(form_data.get("zone")))


def _parse_locale(tag: str) -> str | None:
    if re.fullmatch(r"[A-Za-z]{2,3}([-_][A-Za-z0-9]{2,8}){0,3}", tag):
        name = tag.replace("-", "_")
        for candidate in (name, name.partition("_")[0]):
            with suppress(ValueError, UnknownLocaleError):
                return str(Locale.parse(candidate))
    return None


def _parse_zone(name: str | None) -> tzinfo:
    if name:
        with suppress(ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):
            return zoneinfo.ZoneInfo(name)
    return UTC


def parse_date_range(first_day: str, last_day: str, zone: tzinfo) -> tuple[datetime | None, datetime | None]:
    """Return the start of the first day and the end of the last. An empty date input means no limit.

    :raises ApiError: If a date is invalid, or they are in the wrong order.
    """

    def parse_day(text: str, time_of_day: time) -> datetime | None:
        if not text:
            return None
        try:
            return datetime.combine(date.fromisoformat(text), time_of_day, zone).astimezone(UTC)
        except (ValueError, OverflowError):
            raise ApiError(400, f"Expected a date such as 2027-01-31, got “{text[:40]}”.") from None

    start = parse_day(first_day, time.min)
    end = parse_day(last_day, time.max)
    if start and end and end < start:
        raise ApiError(400, "The last day must not be before the first day.")
    return start, end


def format_recent_time(timestamp: datetime, formats: Formats) -> str:
    """Return the time of day if it is today, and otherwise the date."""
    local = timestamp.astimezone(formats.zone)
    locale = formats.locale or "en"
    if local.date() == datetime.now(formats.zone).date():
        return format_time(local.time(), "short", locale=locale)
    return format_day(local.date(), Formats(locale))


def format_deadline(timestamp: datetime, formats: Formats, now: datetime | None = None) -> str:
    """Describe a deadline briefly: ``in 5 hours``, or ``tomorrow``, ``Friday`` or a date, with the time."""
    now = now or datetime.now(UTC)
    local = timestamp.astimezone(formats.zone)
    day = local.date()
    days_left = (day - now.astimezone(formats.zone).date()).days
    if (timestamp - now).days < 1 or days_left < 1:
        return format_time_distance(timestamp, now)
    locale = formats.locale or "en"
    time_of_day = format_time(local.time(), "short", locale=locale)
    if local.tzname() == "UTC":  # The reader's own time zone may be unknown.
        time_of_day += " UTC"
    if days_left == 1:
        return f"tomorrow, {time_of_day}"
    if days_left < 7:
        return f"{format_date(day, 'EEEE', locale='en')}, {time_of_day}"
    return f"{format_day(day, Formats(locale))}, {time_of_day}"
