"""The form of a question, in which users edit decimals, dates and durations as text."""

from __future__ import annotations

import datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from airflow_handoff_sdk.conversion import convert
from airflow_handoff_sdk.jsonsafe import check
from airflow_handoff_sdk.outcomes import Fail, iso_duration, iso_timestamp

#: The format in JSON Schema of each type. A ``datetime`` is also a ``date``, so it comes first.
_FORMATS = {
    Decimal: "decimal",
    datetime.datetime: "date-time",
    datetime.date: "date",
    datetime.timedelta: "duration",
    UUID: "uuid",
}


class Form:
    """The ``params`` of ``ask_human``."""

    def __init__(self, params: dict[str, Any]) -> None:
        #: In the expanded format that the Airflow UI expects.
        self.fields: dict[str, dict[str, Any]] = {}
        self._types: dict[str, type] = {}
        for name, value in params.items():
            is_expanded = isinstance(value, dict) and "schema" in value
            field: dict[str, Any] = {
                "value": None,
                "description": None,
                **(value if is_expanded else {"value": value, "schema": {}}),
            }
            cls = next((cls for cls in _FORMATS if isinstance(field["value"], cls)), None)
            if cls is not None:
                self._types[name] = cls
                json_type = ["string", "number"] if cls is Decimal else "string"
                field["schema"] = {"type": json_type, "format": _FORMATS[cls], **field["schema"]}
                field["value"] = _convert_to_text(field["value"])
            self.fields[name] = field
        check(self.fields, "params")

    def restore_types(self, values: dict[str, Any]) -> dict[str, Any]:
        """Return the values of an answer, each with the type of its initial value."""
        restored = dict(values)
        for name, cls in self._types.items():
            if values.get(name) is not None:
                try:
                    restored[name] = convert(values[name], cls)
                except Exception as error:
                    raise Fail(f"Cannot read the form field {name!r}: {error}") from error
        return restored


def _convert_to_text(value: Any) -> str:
    if isinstance(value, datetime.timedelta):
        return "-" * (value < datetime.timedelta()) + iso_duration(abs(value))
    return iso_timestamp(value) if isinstance(value, datetime.datetime) else str(value)
