"""Read the columns of a pandas DataFrame. Their types come from pyarrow, through which Airflow passes it."""

from __future__ import annotations

import functools
import hashlib
import json
import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, NoReturn

import pandas as pd  # type: ignore[import-untyped]
from pydantic_core import to_json

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.registry import find_column_type
from airflow_handoff.hitl.fields.temporal import ZONED

try:
    import pyarrow as pa  # type: ignore[import-untyped]
except ImportError as error:
    raise InvalidQuestion(
        'Airflow needs pyarrow to pass a DataFrame. Install "airflow-provider-handoff[pandas]".'
    ) from error

#: The column that shows an unnamed index.
INDEX = "index"
_MIXED_TYPES_ADVICE = (
    "which Airflow cannot pass in a DataFrame. Convert the column, for example with .astype('string') or "
    "pandas.to_numeric()."
)
#: The Python class of the values, for each test of an Arrow type.
_PYTHON_TYPES = (
    (pa.types.is_boolean, bool),
    (pa.types.is_integer, int),
    (pa.types.is_floating, float),
    (pa.types.is_decimal, Decimal),
    (pa.types.is_timestamp, datetime),
    (pa.types.is_date, date),
    (pa.types.is_time, time),
    (pa.types.is_duration, timedelta),
    (pa.types.is_string, str),
    (pa.types.is_large_string, str),
    (pa.types.is_null, str),
)


@dataclass(frozen=True)
class FrameColumn:
    """A column or an index level.

    :param position: Its position among the columns, or ``None`` for an index level.
    :param array: Its values in Arrow, without a dictionary encoding.
    :param is_described: Whether approvers see text that only describes the values, and cannot correct them.
    """

    name: str
    position: int | None
    dtype: Any
    array: pa.Array
    is_described: bool

    @classmethod
    def from_pandas(cls, name: str, position: int | None, values: pd.Series | pd.Index) -> FrameColumn:
        """Convert a Series or an Index.

        :raises InvalidQuestion: If Airflow cannot pass its values.
        """
        if isinstance(values.dtype, pd.CategoricalDtype) and _has_intervals(values.dtype.categories):
            raise InvalidQuestion(
                f"The column {name!r} has bins, which Airflow cannot pass in a DataFrame. Give pandas.cut() "
                "labels, or convert the column with .astype('string')."
            )
        try:
            array = pa.array(values, from_pandas=True)
        except (pa.ArrowException, TypeError, ValueError, OverflowError) as error:
            _raise_for_mixed_types(name, values, error)
        _check_single_type(name, values)
        if isinstance(array, pa.ChunkedArray):
            array = array.combine_chunks()
        if pa.types.is_dictionary(array.type):
            array = array.dictionary_decode()
        if pd.api.types.is_object_dtype(values.dtype) and _is_read_as_bytes(array):
            array = array.storage.cast(pa.binary())
        if isinstance(values.dtype, pd.PeriodDtype) or _has_intervals(values):
            array = pa.array([None if pd.isna(cell) else str(cell) for cell in values], pa.string())
            return cls(name, position, values.dtype, array, is_described=True)
        is_described = _has_bytes(array) or _has_nanoseconds(array)
        return cls(name, position, values.dtype, array, is_described)

    @property
    def is_editable(self) -> bool:
        """Whether approvers can correct its values."""
        return self.position is not None and not self.is_described and bool(self.build_schema())

    @functools.cached_property
    def values(self) -> list[Any]:
        """Its Python values. A missing one is ``None``, and a time with nanoseconds is text."""
        if pa.types.is_float32(self.array.type):  # As a double, 0.1 would read 0.10000000149011612.
            texts = self.array.cast(pa.string()).to_pylist()
            return [None if text is None else float(text) for text in texts]
        values: list[Any] = _drop_nanoseconds(self.array).to_pylist()
        if _has_nanoseconds(self.array):
            for position, exact in enumerate(self.array.to_pylist()):
                if exact is not None and exact.value % 1000:
                    values[position] = exact.isoformat()
        return values

    @property
    def shown_values(self) -> list[Any]:
        """Its values, with text for those that JSON cannot hold."""
        if self.is_described or pa.types.is_floating(self.array.type) or not self.build_schema():
            return [_describe_value(value) for value in self.values]
        return self.values

    def build_schema(self) -> dict[str, Any]:
        """Return the JSON Schema of its values. It is empty for lists and dictionaries."""
        if self.is_described:
            return {"type": "string"}
        cls = next((cls for test, cls in _PYTHON_TYPES if test(self.array.type)), object)
        registered_type = find_column_type(cls)
        if registered_type is None:
            return {}
        if cls is datetime:
            return {**registered_type.schema, ZONED: self.array.type.tz is not None}
        return registered_type.schema


def _is_read_as_bytes(array: pa.Array) -> bool:
    """Return whether these are UUIDs that pyarrow gives back to pandas as bytes, as versions 24 and 25 do."""
    if getattr(array.type, "extension_name", None) != "arrow.uuid":
        return False
    sample = pa.table({"cells": array.drop_null()[:1]}).to_pandas()
    return any(isinstance(cell, bytes) for cell in sample["cells"])


def _has_bytes(array: pa.Array) -> bool:
    return bool(pa.types.is_binary(array.type) or pa.types.is_large_binary(array.type))


def _has_nanoseconds(array: pa.Array) -> bool:
    if getattr(array.type, "unit", None) != "ns":
        return False
    return not _drop_nanoseconds(array).cast(array.type).equals(array)


def _drop_nanoseconds(array: pa.Array) -> pa.Array:
    if pa.types.is_timestamp(array.type):
        return array.cast(pa.timestamp("us", array.type.tz), safe=False)
    if pa.types.is_duration(array.type):
        return array.cast(pa.duration("us"), safe=False)
    return array


def _describe_value(value: Any) -> Any:
    if isinstance(value, float):
        return value if math.isfinite(value) else json.dumps(value)
    if isinstance(value, bytes):
        return f"0x{value.hex()}"
    if isinstance(value, pd.Timestamp | pd.Timedelta):
        return value.isoformat()
    if isinstance(value, dict):
        return {key: _describe_value(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_describe_value(item) for item in value]
    return value


def list_columns(frame: pd.DataFrame, *, with_row_numbers: bool) -> list[FrameColumn]:
    """Return the index levels, followed by the columns.

    :param with_row_numbers: Whether to include an unnamed integer index.
    :raises InvalidQuestion: If two have the same name, or Airflow cannot pass one.
    """
    data_columns = [
        FrameColumn.from_pandas(_format_label(label), position, frame.iloc[:, position])
        for position, label in enumerate(frame.columns)
    ]
    columns = data_columns
    if with_row_numbers or not has_row_numbers(frame):
        columns = [*_list_index_levels(frame, data_columns), *data_columns]
    names = [column.name for column in columns]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise InvalidQuestion(
            f"The DataFrame has two columns or index levels named {repeated[0]!r}. Rename one of them."
        )
    return columns


def list_records(frame: pd.DataFrame) -> list[dict[str, Any]]:
    """Return each row as a dictionary of Python values, without its row number."""
    columns = list_columns(frame, with_row_numbers=False)
    return transpose_to_rows({column.name: column.values for column in columns}, len(frame))


def list_shown_rows(frame: pd.DataFrame) -> list[dict[str, Any]]:
    """Return each row as approvers see it, before its conversion to JSON."""
    columns = list_columns(frame, with_row_numbers=not has_default_index(frame))
    return transpose_to_rows({column.name: column.shown_values for column in columns}, len(frame))


def transpose_to_rows(columns: dict[str, list[Any]], count: int) -> list[dict[str, Any]]:
    """Turn columns into *count* rows."""
    if not columns:
        return [{} for _ in range(count)]
    return [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]


def hash_frame(frame: pd.DataFrame) -> str:
    """Return a hash of a frame's content. Its Parquet file also depends on the versions of libraries."""
    columns = {column.name: column.values for column in list_columns(frame, with_row_numbers=False)}
    numbers = frame.index.tolist() if has_row_numbers(frame) else None
    return hashlib.sha256(to_json([columns, numbers], serialize_unknown=True, bytes_mode="hex")).hexdigest()


def has_row_numbers(frame: pd.DataFrame) -> bool:
    """Return whether the index is unnamed and has integers, which may be positions or IDs."""
    index = frame.index
    if index.nlevels > 1 or index.name is not None:
        return False
    return len(index) == 0 or bool(pd.api.types.is_integer_dtype(index.dtype))


def has_default_index(frame: pd.DataFrame) -> bool:
    """Return whether the index counts the rows from 0, and so has no information."""
    return has_row_numbers(frame) and frame.index.tolist() == list(range(len(frame)))


def _list_index_levels(frame: pd.DataFrame, columns: list[FrameColumn]) -> list[FrameColumn]:
    by_name = {column.name: column for column in columns}
    levels = []
    for number, name in enumerate(frame.index.names):
        if name is None:
            name = INDEX if frame.index.nlevels == 1 else f"level_{number}"
        level = FrameColumn.from_pandas(
            _format_label(name), position=None, values=frame.index.get_level_values(number)
        )
        namesake = by_name.get(level.name)
        if namesake is None:
            levels.append(level)
        # After set_index(drop=False), a level only repeats its column.
        elif has_row_numbers(frame) or not level.array.equals(namesake.array):
            levels.append(replace(level, name=f"{level.name} (index)"))
    return levels


def _format_label(label: object) -> str:
    if isinstance(label, tuple):
        return " / ".join(str(part) for part in label if part != "")
    return str(label)


def _has_intervals(values: pd.Series | pd.Index) -> bool:
    return isinstance(values.dtype, pd.IntervalDtype)


def _check_single_type(name: str, values: pd.Series | pd.Index) -> None:
    """Refuse a mixture that pyarrow converts to one type, such as a number that becomes a date in 1970."""
    is_categorical = isinstance(values.dtype, pd.CategoricalDtype)
    if not pd.api.types.is_object_dtype(values.dtype.categories.dtype if is_categorical else values.dtype):
        return
    if set(map(type, values)) <= {str, type(None)}:  # Most such columns have text.
        return
    first_parts: dict[tuple[Any, ...], tuple[str, object]] = {}
    for row, cell in enumerate(values, 1):
        for path, part in _iter_parts(cell, ()):
            kind = _classify_value(part)
            first_kind, first_part = first_parts.setdefault(path, (kind, part))
            if kind != first_kind:
                raise InvalidQuestion(
                    f"Row {row}, column {name!r} has a {_name_type(part)} among {_name_type(first_part)} "
                    f"values, {_MIXED_TYPES_ADVICE}"
                )


def _iter_parts(value: object, path: tuple[Any, ...]) -> Iterator[tuple[tuple[Any, ...], object]]:
    """Yield the scalars in a cell. Those with the same path must share an Arrow type."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _iter_parts(item, (*path, key))
    elif pd.api.types.is_list_like(value):
        for item in value:  # type: ignore[attr-defined]
            yield from _iter_parts(item, (*path, None))
    elif not pd.isna(value):
        yield path, value


def _classify_value(value: Any) -> str:
    if isinstance(value, datetime):
        return "zoned" if value.tzinfo else "naive"
    if pd.api.types.is_bool(value):
        return "bool"
    if isinstance(value, timedelta):
        return "timedelta"
    if isinstance(value, str):
        return "str"
    return "number" if pd.api.types.is_number(value) else type(value).__name__


def _name_type(value: object) -> str:
    is_naive = isinstance(value, datetime) and value.tzinfo is None
    return f"naive {type(value).__name__}" if is_naive else type(value).__name__


def _raise_for_mixed_types(name: str, values: pd.Series | pd.Index, error: Exception) -> NoReturn:
    numbered_cells = [(row, cell) for row, cell in enumerate(values, 1) if pd.isna(cell) is not True]
    first_type = type(numbered_cells[0][1]) if numbered_cells else object
    odd_cells = [(row, cell) for row, cell in numbered_cells if type(cell) is not first_type]
    if odd_cells:
        row, odd_cell = odd_cells[0]
        problem = (
            f"Row {row}, column {name!r} has a {type(odd_cell).__name__} among {first_type.__name__} values"
        )
    else:
        problem = f"The column {name!r} has values of type {first_type.__name__}"
    raise InvalidQuestion(f"{problem}, {_MIXED_TYPES_ADVICE}") from error
