"""A working calendar for reminders, escalations and timeouts."""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import UTC, date, datetime, time, timedelta
from typing import TYPE_CHECKING, Literal, get_args
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from airflow_handoff.exceptions import EnvironmentUnfit

Weekday = Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun"]
_WEEKDAYS: tuple[Weekday, ...] = get_args(Weekday)
_DAY = timedelta(days=1)
#: Public holidays are stored with a request for this many years after the current one.
_YEARS_AHEAD = 2


class BusinessHours(BaseModel):
    """The times during which a request's timers run.

    :param timezone: An IANA time zone, such as ``"Europe/Berlin"``.
    :param weekdays: The working days, from ``"mon"`` to ``"sun"``. Defaults to Monday to Friday.
    :param start: The start of a working day, such as ``"09:00"`` or the hour ``9``. Defaults to midnight.
    :param end: Its end. If this is not after *start*, it is on the next day. Defaults to midnight.
    :param country: An ISO 3166 code such as ``"US"`` or ``"DE-BY"``, whose public holidays are excluded.
        Requires the ``holidays`` extra on workers and the Dag processor.
    :param holidays: Additional days off.
    """

    model_config = ConfigDict(defer_build=True, frozen=True, extra="forbid")

    timezone: str
    weekdays: tuple[Weekday, ...] = Field(default=_WEEKDAYS[:5], min_length=1)
    start: time = time()
    end: time = time()
    country: str | None = None
    holidays: tuple[date, ...] = ()

    if TYPE_CHECKING:  # The arguments are converted to the types of the fields.

        def __init__(
            self,
            *,
            timezone: str,
            weekdays: Collection[Weekday] = ...,
            start: time | str | int = ...,
            end: time | str | int = ...,
            country: str | None = ...,
            holidays: Collection[date | str] = ...,
        ) -> None: ...

    @field_validator("start", "end", mode="before")
    @classmethod
    def _read_time(cls, value: object) -> object:
        """Read a number as an hour. Pydantic would take it for seconds since midnight."""
        if isinstance(value, time):
            return value
        match = None
        if type(value) in (int, str):
            match = re.fullmatch(r"([0-9]{1,2})(:[0-9]{2}.*)?", str(value).strip())
        if match is None or int(match[1]) > 24:
            raise ValueError(f'expected a time such as "09:30" or an hour from 0 to 24, got {value!r}')
        clock = f"{match[1]:0>2}{match[2] or ':00'}"
        return time() if clock in ("24:00", "24:00:00") else clock

    @model_validator(mode="after")
    def _validate_timezone_and_country(self) -> BusinessHours:
        try:
            ZoneInfo(self.timezone)
        except (ZoneInfoNotFoundError, OSError):
            raise ValueError(f"unknown time zone {self.timezone!r}") from None
        self._list_public_holidays(years=range(0))  # Raises if the country is unknown.
        return self

    @property
    def has_foreign_offset(self) -> bool:
        """Whether *start* or *end* has a UTC offset that the time zone never has."""
        zone = ZoneInfo(self.timezone)
        year = datetime.now(UTC).year
        offsets = {None, *(datetime(year, month, 1, tzinfo=zone).utcoffset() for month in (1, 7))}
        return not {self.start.utcoffset(), self.end.utcoffset()} <= offsets

    def resolved(self, now: datetime) -> BusinessHours:
        """Replace *country* with its dates, so that workers and API servers use the same calendar."""
        years = range((now - _DAY).year, now.year + _YEARS_AHEAD + 1)
        days = {*self.holidays, *self._list_public_holidays(years)}
        return self.model_copy(update={"country": None, "holidays": tuple(sorted(days))})

    def _list_public_holidays(self, years: range) -> list[date]:
        if self.country is None:
            return []
        try:
            from holidays import country_holidays
        except ImportError:
            raise EnvironmentUnfit("Public holidays require a package. Run `pip install holidays`.") from None
        country, _, subdivision = self.country.partition("-")
        try:
            return list(country_holidays(country, subdiv=subdivision or None, years=years))
        except NotImplementedError:
            raise ValueError(f"no public holidays are known for country {self.country!r}") from None

    def add(self, at: datetime, duration: timedelta) -> datetime:
        """Return the time at which *duration* of working time has passed since *at*."""
        zone = ZoneInfo(self.timezone)
        days_off = set(self.resolved(at).holidays)
        day = at.astimezone(zone).date() - _DAY  # Yesterday's shift may run past midnight.
        is_overnight = self.end.replace(tzinfo=None) <= self.start.replace(tzinfo=None)
        while True:
            if _WEEKDAYS[day.weekday()] in self.weekdays and day not in days_off:
                # Convert to UTC, because arithmetic within one zone ignores daylight saving time.
                opens = max(at, datetime.combine(day, self.start, zone)).astimezone(UTC)
                closing_day = day + _DAY if is_overnight else day
                closes = datetime.combine(closing_day, self.end, zone)
                if duration <= closes - opens:
                    return opens + duration
                duration -= max(closes - opens, timedelta())
            day += _DAY
