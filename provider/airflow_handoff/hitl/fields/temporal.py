"""Dates, times, date-times and durations, stored as ISO 8601 strings."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from typing import Any

from pydantic_core import SchemaValidator, to_jsonable_python

from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.hitl.fields.base import FieldType, Formats, InvalidInput, Path
from airflow_handoff.hitl.fields.numbers import Number

#: A keyword in the schema of a date-time. If it is true, values must have a UTC offset. If it is false, they
#: must not. Without it, the current value decides how input is read.
ZONED = "zoned"
_UNITS = {"d": "days", "h": "hours", "m": "minutes", "s": "seconds"}
#: As Pydantic reads it.
_YEAR = timedelta(days=365)
_YEARS = re.compile(r"(?<=P)(\d+)Y", re.IGNORECASE)
_TYPED_YEARS = re.compile(r"\A(\d{1,4}) ?y(?:ears?)? ?")
_AMOUNT = re.compile(
    r"(\d{1,12}(?:[.,]\d{1,6}){0,2}) ?(d(?:ays?)?|h(?:ours?)?|m(?:in(?:utes?)?)?|s(?:econds?)?) ?"
)
#: A capital M that follows no hours, or any M before days.
_MAY_BE_MONTHS = re.compile(r"^[^hH]*M(?![iI])|[mM] ?[\d.,]+ ?[dD]")


def _parse_iso(type_name: str, value: object) -> Any:
    """Parse with Pydantic, which also reads durations, so that every type follows the same rules."""
    # Pydantic would read a bare number as a Unix timestamp.
    if not isinstance(value, str) or re.fullmatch(r"[-+]?[\d.]*", value.strip()):
        raise ValueError(f"not an ISO 8601 string: {value!r}")
    return _get_validator(type_name).validate_python(value.strip())


@functools.cache
def _get_validator(type_name: Any) -> SchemaValidator:
    return SchemaValidator({"type": type_name})


def _format_clock(value: datetime | time) -> str:
    """Format a wall-clock time the way browsers submit it, which omits zero seconds."""
    timespec = "seconds" if value.second else "minutes"
    return value.replace(tzinfo=None).isoformat(timespec=timespec)


@functools.cache
def _find_date_pattern(locale: str, *, pads_years: bool) -> str:
    """Return the locale's shortest pattern that names the month."""
    from babel import Locale

    skeletons = Locale.parse(locale).datetime_skeletons
    patterns = [str(skeletons[name].pattern) for name in ("yMMMd", "yMMMMd") if name in skeletons]
    pattern = next((pattern for pattern in patterns if "MMM" in pattern), patterns[0])
    return re.sub(r"('[^']*')|y+", lambda match: match[1] or "yyyy", pattern) if pads_years else pattern


def format_day(day: date, formats: Formats) -> str:
    """Format a date with the name of its month, and the whole year."""
    if formats.locale is None:
        return day.isoformat()
    from babel.dates import format_date

    return format_date(
        day, _find_date_pattern(formats.locale, pads_years=not formats.is_stored), formats.locale
    )


def _require_whole_year(year: int, field_type: FieldType) -> None:
    """Refuse a year such as 27, which a browser's date input submits as 0027."""
    limits = (limit for keyword, limit in field_type.schema.items() if keyword.startswith("formatM"))
    if year < 1000 and not any(str(value).startswith("0") for value in (field_type.sample, *limits)):
        raise InvalidInput("Enter the year with four digits")


def _format_time(clock: time, formats: Formats) -> str:
    if formats.locale is None:
        return _format_clock(clock)
    from babel.dates import format_time

    style = "medium" if clock.second else "short"
    return format_time(clock, style, locale=formats.locale)


def _to_user_zone(timestamp: datetime, formats: Formats) -> datetime:
    if timestamp.tzinfo is None:
        return timestamp
    return timestamp.astimezone(formats.zone)


def format_datetime(timestamp: datetime, formats: Formats) -> str:
    """Format a timestamp in the user's time zone. A naive timestamp is not converted."""
    local = _to_user_zone(timestamp, formats)
    return f"{format_day(local.date(), formats)}, {_format_time(local.time(), formats)} {local:%Z}".strip()


class Date(FieldType):
    """A calendar date."""

    control = "date"
    noun = "a date"
    example_value = "2027-01-31"
    checks_type = True

    def _load(self, value: Any) -> Any:
        return _parse_iso("date", value)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return str(self._load(value))

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        return format_day(self._load(value), formats)

    def _parse(self, text: str, formats: Formats) -> str:
        day = self._load(text)
        _require_whole_year(day.year, self)
        return str(day)


class Time(FieldType):
    """A time of day. An edited value keeps the UTC offset of the current value, if it has one."""

    control = "time"
    noun = "a time"
    example_value = "14:30:00"
    checks_type = True

    def format_hint(self, formats: Formats) -> str:
        """Name the UTC offset."""
        if offset := _extract_utc_offset(self.sample):
            return f"Time zone: UTC{offset.strip('Z')}"
        return ""

    def _load(self, value: Any) -> Any:
        return _parse_iso("time", value)

    def format_exactly(self, value: Any, formats: Formats) -> str:
        """Include any fraction of a second."""
        clock = self._load(value)
        if clock.microsecond:
            return str(clock)
        return self._format_for_display(value, formats)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return _format_clock(self._load(value))

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        clock = self._load(value)
        return f"{_format_time(clock.replace(tzinfo=None), formats)} {clock:%Z}".strip()

    def _parse(self, text: str, formats: Formats) -> str:
        clock = self._load(text)
        if clock.tzinfo:
            return str(clock)
        return f"{clock}{_extract_utc_offset(self.sample)}"


def _extract_utc_offset(value: object) -> str:
    match = re.search(r"([Zz]|[-+]\d\d:?\d\d)$", str(value))
    return match[0] if match else ""


class DateTime(FieldType):
    """An instant, edited in the user's time zone. A naive value or column stays naive."""

    control = "datetime-local"
    noun = "a date and time"
    example_value = "2027-01-31T14:30:00"
    checks_type = True

    @property
    def is_naive(self) -> bool:
        """Whether its values have no time zone."""
        if ZONED in self.schema:
            return not self.schema[ZONED]
        return bool(self.sample) and not _extract_utc_offset(self.sample)

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Also refuse a value that has a UTC offset if the column has none, and the reverse."""
        type_errors = list(super().find_errors(value))
        yield from type_errors
        if type_errors or value is None or value == self.sample or ZONED not in self.schema:
            return
        if self.is_naive and _extract_utc_offset(value):
            yield (), f"{value!r} must not have a UTC offset, because this column has no time zone"
        elif not self.is_naive and not _extract_utc_offset(value):
            yield (), f"{value!r} must have a UTC offset, for example {self.example_value}Z"

    def _to_python(self, value: Any) -> Any:
        return _parse_iso("datetime", value)

    def format_hint(self, formats: Formats) -> str:
        """Name the time zone."""
        return "" if self.is_naive else f"Time zone: {formats.zone}"

    def format_exactly(self, value: Any, formats: Formats) -> str:
        """Include any fraction of a second."""
        timestamp = _parse_iso("datetime", value)
        if not timestamp.microsecond:
            return format_datetime(timestamp, formats)
        local = _to_user_zone(timestamp, formats)
        return f"{format_day(local.date(), formats)}, {local.time()} {local:%Z}".strip()

    def _load(self, value: Any) -> datetime:
        return assume_utc(_parse_iso("datetime", value))

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        timestamp = _parse_iso("datetime", value)
        return _format_clock(_to_user_zone(timestamp, formats))

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        return format_datetime(_parse_iso("datetime", value), formats)

    def _parse(self, text: str, formats: Formats) -> str:
        timestamp: datetime = _parse_iso("datetime", text)
        _require_whole_year(timestamp.year, self)
        if timestamp.tzinfo or self.is_naive:
            return timestamp.isoformat()
        first, second = (timestamp.replace(tzinfo=formats.zone, fold=fold).isoformat() for fold in (0, 1))
        if first != second:
            raise InvalidInput(f"The clocks change at this time in {formats.zone}. Enter {first} or {second}")
        return first


class Duration(FieldType):
    """A length of time, entered as ``1d 2h 30m`` or in ISO 8601."""

    control = "duration"
    noun = "a duration"
    example_value = "P1DT2H30M"
    checks_type = True

    def format_hint(self, formats: Formats) -> str:
        """Show the notation."""
        return f"For example {self.format_example(formats)}."

    def _load(self, value: Any) -> Any:
        return _parse_iso("timedelta", value)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        duration = self._load(value)
        if _has_months(value):  # Months have no fixed length.
            return str(value)
        sign = "-" if duration < timedelta() else ""
        length = abs(duration)
        parts = []
        # A calendar year may have 366 days. Stored texts are part of digests, and keep their days.
        if (years := _count_years(value)) and not formats.is_stored:
            parts.append("1 year" if years == 1 else f"{years} years")
            length -= years * _YEAR
        seconds = f"{length.seconds % 60}.{length.microseconds:06}".rstrip("0").rstrip(".")
        amounts = (length.days, length.seconds // 3600, length.seconds // 60 % 60, seconds)
        parts += [
            f"{amount}{unit}" for amount, unit in zip(amounts, _UNITS, strict=True) if str(amount) != "0"
        ]
        return sign + (" ".join(parts) or "0s")

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        return self._format_for_input(value, formats)

    def _parse(self, text: str, formats: Formats) -> str:
        text = " ".join(text.split())
        unsigned = text.removeprefix("-").lower()
        if unsigned.startswith("p"):
            length = self._load(text)
            return text if _has_months(text.upper()) or _count_years(text) else _format_iso_duration(length)
        years = _TYPED_YEARS.match(unsigned)
        rest = _TYPED_YEARS.sub("", unsigned)
        if not unsigned or _AMOUNT.sub("", rest):
            raise ValueError(f"not a duration: {text!r}")
        if _MAY_BE_MONTHS.search(text) or (years and re.fullmatch(r"\d+ ?m", rest)):
            raise InvalidInput("M can mean months. Enter days or minutes, for example 180d or 6min")
        parts = (
            timedelta(**{_UNITS[unit[0]]: self._parse_amount(amount, unit, formats)})
            for amount, unit in _AMOUNT.findall(rest)
        )
        length = sum(parts, timedelta())
        sign = "-" if text.startswith("-") else ""
        if years and int(years[1]):
            return f"{sign}P{int(years[1])}Y{_format_iso_duration(length)[1:] if length else ''}"
        return _format_iso_duration(-length if sign else length)

    def _parse_amount(self, amount: str, unit: str, formats: Formats) -> float:
        """Read a number as any other field does. The input itself shows seconds with a point."""
        if unit[0] == "s" and re.fullmatch(r"[1-5]?\d\.\d+", amount) and f"{amount}S" in str(self.sample):
            return float(amount)
        return float(Number({})._parse(amount, formats))


def _count_years(iso_duration: str) -> int:
    match = _YEARS.search(iso_duration)
    return int(match[1]) if match else 0


def _has_months(iso_duration: str) -> bool:
    return "M" in iso_duration.partition("T")[0]


def _format_iso_duration(duration: timedelta) -> str:
    """Write days as days. Pydantic writes 365 of them as a year, which has no fixed length."""
    length = abs(duration)
    days = f"{length.days}D" if length.days else ""
    rest = length - timedelta(days=length.days)
    clock = str(to_jsonable_python(rest)).removeprefix("P") if rest or not days else ""
    sign = "-" if duration < timedelta() else ""
    return f"{sign}P{days}{clock}"
