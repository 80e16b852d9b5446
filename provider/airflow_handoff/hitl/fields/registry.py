"""The types that a column or a field of a result can have.

To add one, subclass :class:`FieldType` and list it here. Results, forms, pages and the export use this list.
"""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

from airflow_handoff.hitl.fields.base import Boolean, FieldType, Text, Uuid
from airflow_handoff.hitl.fields.numbers import DecimalNumber, Integer, Number
from airflow_handoff.hitl.fields.temporal import Date, DateTime, Duration, Time


class ColumnType(NamedTuple):
    """How the values of one Python class appear in JSON, and which field type handles them.

    :param format: The JSON Schema format that tells such values from ordinary text.
    """

    python_type: type
    field_type: type[FieldType]
    json_type: str
    format: str | None = None

    @property
    def schema(self) -> dict[str, Any]:
        """The JSON Schema of a column of this type."""
        if self.format is None:
            return {"type": self.json_type}
        return {"type": self.json_type, "format": self.format}


#: Subclasses come before their base classes.
COLUMN_TYPES = (
    ColumnType(bool, Boolean, "boolean"),
    ColumnType(int, Integer, "integer"),
    ColumnType(float, Number, "number"),
    ColumnType(str, Text, "string"),
    ColumnType(Decimal, DecimalNumber, "string", "decimal"),
    ColumnType(datetime, DateTime, "string", "date-time"),
    ColumnType(date, Date, "string", "date"),
    ColumnType(time, Time, "string", "time"),
    ColumnType(timedelta, Duration, "string", "duration"),
    ColumnType(UUID, Uuid, "string", "uuid"),
)
COLUMN_TYPES_BY_FORMAT: dict[str | None, ColumnType] = {
    entry.format: entry for entry in COLUMN_TYPES if entry.format
}


def find_column_type(cls: type) -> ColumnType | None:
    """Return the type of a column whose values are instances of *cls*, if there is one."""
    return next((entry for entry in COLUMN_TYPES if issubclass(cls, entry.python_type)), None)
