"""Convert the rows of database drivers and CSV readers to dictionaries, which an XCom can carry."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff._results.values import is_frame
from airflow_handoff.compat import comms, envelopes
from airflow_handoff.exceptions import InvalidQuestion


def convert_driver_rows(result: Any, label: str) -> Any:
    """Convert the rows that Airflow cannot store, in *result* or in its fields. Other values stay."""
    result = _convert_value(result, label)
    if not isinstance(result, dict):
        return result
    fields = {key: _convert_value(value, label) for key, value in result.items()}
    is_unchanged = all(fields[key] is value for key, value in result.items())
    return result if is_unchanged else fields


def _convert_value(value: Any, label: str) -> Any:
    if isinstance(value, Iterator):
        value = _consume_iterator(value, label)
    if is_frame(value) and len(value.columns) == 0:
        # Parquet may drop rows that have no cells.
        return comms.round_trip_xcom(envelopes.make_frame_serializable(value))
    if _is_driver_row(value):
        return _convert_row_to_dict(value, label)
    if isinstance(value, list | tuple) and any(map(_is_driver_row, value)):
        return [_convert_row_to_dict(row, label) if _is_driver_row(row) else row for row in value]
    return value


def _consume_iterator(rows: Iterator[Any], label: str) -> list[Any]:
    try:
        return list(rows)
    except Exception as error:
        raise InvalidQuestion(
            f"{label} is a {type(rows).__name__} that could not be read: {error}. Call list() on it while "
            "its file or connection is open."
        ) from error


def _is_driver_row(value: object) -> bool:
    if isinstance(value, dict | list | tuple | str):
        return False
    return isinstance(value, Mapping | sqlite3.Row) or hasattr(type(value), "_mapping")


def convert_named_rows(rows: Any, label: str) -> Any:
    """Convert namedtuples and similar rows of a table. Airflow would store them without their names."""
    if not isinstance(rows, list | tuple) or not any(map(_is_named_sequence, rows)):
        return rows
    return [_convert_row_to_dict(row, label) if _is_named_sequence(row) else row for row in rows]


def _is_named_sequence(value: object) -> bool:
    return isinstance(value, list | tuple) and (hasattr(value, "_fields") or hasattr(value, "keys"))


def _convert_row_to_dict(row: Any, label: str) -> dict[str, Any]:
    names: Sequence[Any] = row._fields if hasattr(row, "_fields") else list(row.keys())
    if len(set(names)) < len(names):
        repeated = [name for name in names if names.count(name) > 1]
        raise InvalidQuestion(f"{label} has two columns named {repeated[0]!r}. Rename one of them with AS.")
    cells = [row[name] for name in names] if isinstance(row, Mapping) else row
    # SQLAlchemy's names are a subclass of str, which join() turns into plain strings.
    plain_names = ["".join(name) if isinstance(name, str) else name for name in names]
    return dict(zip(plain_names, cells, strict=True))
