"""Field types that show the cells of a column alike. They accept the same values as their base classes."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.fields.base import FieldType, Formats
from airflow_handoff.hitl.fields.numbers import Number, format_number
from airflow_handoff.hitl.fields.temporal import Date, DateTime

_MIDNIGHT = "T00:00:00"
#: A longer float, such as 0.30000000000000004, is shown in full but does not widen the others.
_MAX_PADDED_PLACES = 6


@dataclass
class _Column:
    name: str
    rows: Collection[Mapping[str, Any]]

    @functools.cached_property
    def places(self) -> int:
        """The most decimal places of its floats. They are counted only if a cell is shown."""
        floats = {cell for row in self.rows if isinstance(cell := row.get(self.name), float)}
        fractions = {repr(number).partition(".")[2] for number in floats}
        lengths = {len(fraction) for fraction in fractions if fraction.isdecimal()}
        return max((length for length in lengths if length <= _MAX_PADDED_PLACES), default=0)

    @property
    def has_only_days(self) -> bool:
        """Whether it has values, and each is a midnight without a time zone."""
        cells = [cell for row in self.rows if (cell := row.get(self.name)) is not None]
        return bool(cells) and all(str(cell).endswith(_MIDNIGHT) for cell in cells)


@dataclass(frozen=True, kw_only=True)
class PaddedNumber(Number):
    """A float with as many decimal places as the others in its column."""

    column: _Column = field(compare=False, repr=False)

    @property
    def shown_places(self) -> int:
        """The number of decimal places in the control."""
        return max(self.column.places, super().shown_places)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        if self.max_places or not self.column.places:
            return super()._format_for_input(value, formats)
        return format_number(self._load(value), formats, places=self.column.places)


class Midnight(DateTime):
    """A naive date-time that stands for a day, as pandas reads dates. Any other time is shown in full."""

    control = "date"
    noun = "a date"
    example_value = f"2027-01-31{_MIDNIGHT}"

    @property
    def is_naive(self) -> bool:
        """Always true."""
        return True

    def format_exactly(self, value: Any, formats: Formats) -> str:
        """Omit the time if it is midnight."""
        if str(value).endswith(_MIDNIGHT):
            return Date({}).format_exactly(value.removesuffix(_MIDNIGHT), formats)
        return super().format_exactly(value, formats)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return super()._format_for_input(value, formats).removesuffix("T00:00")


def fit_to_column(column_type: FieldType, name: str, rows: Collection[Mapping[str, Any]]) -> FieldType:
    """Return the type that shows the column *name* of *rows* best."""
    column = _Column(name, rows)
    if type(column_type) is Number:
        return PaddedNumber(column_type.schema, column_type.nullable, column=column)
    if type(column_type) is DateTime and column.has_only_days:
        return Midnight(column_type.schema, column_type.nullable)
    return column_type
