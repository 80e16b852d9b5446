"""Convert JSON values to what a spreadsheet can hold, and write them as CSV."""

from __future__ import annotations

import contextlib
import csv
import io
import json
import math
import re
from collections.abc import Iterable, Mapping
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.registry import COLUMN_TYPES_BY_FORMAT

Cell = datetime | date | Decimal | bool | int | float | str
#: The limits of Excel, which other programs share.
_MAX_DIGITS = 15
_EARLIEST_YEAR_AND_MONTH = (1900, 3)
_TYPES_BY_FORMAT = {
    name: resolve_schema_type(column.schema) for name, column in COLUMN_TYPES_BY_FORMAT.items()
}
#: Where a spreadsheet program may see a formula. In many locales, it splits CSV at semicolons and
#: ignores the quotes of the commas' fields.
_FORMULA = re.compile(r"\A(?=[\t\r])|(?:\A|(?<=[;\t\r\n]))(?=[ \"]{0,20}[-=+@])")
_SIGNED_NUMBER = re.compile(r"[-+][0-9]+([.,][0-9]+)*")


def parse_formatted_value(value: Any, text_format: object) -> Any:
    """Convert a JSON value to the class that its JSON Schema format names, if it is valid as one."""
    if not isinstance(value, str) or not isinstance(text_format, str) or text_format not in _TYPES_BY_FORMAT:
        return value
    try:
        return _TYPES_BY_FORMAT[text_format].to_python(value)
    except ValueError:
        return value


def convert_json_to_cell(original: Any, text_format: object = None) -> Cell:
    """Convert a JSON value to a cell. It stays text if a spreadsheet cannot hold it exactly."""
    value = parse_formatted_value(original, text_format)
    if isinstance(value, (str, bool)):
        return value
    if isinstance(value, float):
        # XlsxWriter rounds to 16 digits, which would make the largest floats infinite.
        is_representable = math.isfinite(value) and abs(value) < 1e308
        return value if is_representable else json.dumps(value)
    if value is None:
        return ""
    if isinstance(value, int):
        return value if abs(value) < 10**_MAX_DIGITS else str(value)
    if isinstance(value, Decimal):
        return value if _fits_in_cell(value) else str(value)
    if isinstance(value, date) and (value.year, value.month) >= _EARLIEST_YEAR_AND_MONTH:
        if not isinstance(value, datetime):
            return value
        with contextlib.suppress(OverflowError):
            return to_naive_utc(value)
    return to_text(original)


def _fits_in_cell(value: Decimal) -> bool:
    _, digits, exponent = value.as_tuple()
    is_short = len(digits) <= _MAX_DIGITS or not any(digits[_MAX_DIGITS:])
    return is_short and isinstance(exponent, int) and abs(exponent) <= 30


def to_naive_utc(timestamp: datetime) -> datetime:
    """Remove the time zone, which a cell cannot have."""
    if timestamp.tzinfo is None:
        return timestamp
    return timestamp.astimezone(UTC).replace(tzinfo=None)


def render_csv(columns: Mapping[str, Any], rows: Iterable[Mapping[str, Any]]) -> bytes:
    """Return rows as a CSV file for spreadsheet programs. Only its byte order mark tells Excel the encoding.

    :param columns: The JSON Schema format of each column, or ``None``.
    """

    def format_cell(value: Any, text_format: object) -> Any:
        if (
            value is None
            or type(value) in (int, float)
            or isinstance(convert_json_to_cell(value, text_format), Decimal)
        ):
            return value
        return escape_formulas(to_text(value))

    file = io.StringIO()
    writer = csv.writer(file)
    writer.writerow(map(escape_formulas, columns))
    writer.writerows([format_cell(row.get(name), columns[name]) for name in columns] for row in rows)
    return file.getvalue().encode("utf-8-sig", "replace")


def escape_formulas(text: str) -> str:
    """Put an apostrophe before anything that a spreadsheet program could run as a formula."""
    if _SIGNED_NUMBER.fullmatch(text):
        return text
    return _FORMULA.sub("'", text)
