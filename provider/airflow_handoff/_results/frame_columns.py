"""Read the columns of a pandas DataFrame. Their types come from pyarrow, through which Airflow passes it."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, NoReturn

import pandas as pd  # type: ignore[import-untyped]
from pydantic_core import to_json

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.registry import column_type
from airflow_handoff.hitl.fields.temporal import ZONED

try:
    import pyarrow as pa  # type: ignore[import-untyped]
except ImportError as error:
    raise InvalidQuestion(
        'Airflow needs pyarrow to pass a DataFrame. Install "airflow-provider-handoff[pandas]".'
    ) from error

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
class Column:
    """A column or an index level.

    :param position: Its position among the columns, or ``None`` for an index level.
    :param array: Its values in Arrow, without a dictionary encoding.
    """

    name: str
    position: int | None
    dtype: Any
    array: Any

    @classmethod
    def of(cls, name: str, position: int | None, values: Any) -> Column:
        """Convert a Series or an Index.

        :raises InvalidQuestion: If Airflow cannot pass its values, or approvers cannot read them.
        """
        if isinstance(values.dtype, pd.CategoricalDtype) and _has_intervals(values.dtype.categories):
            raise InvalidQuestion(
                f"The column {name!r} has bins, which Airflow cannot pass in a DataFrame. Give pandas.cut() "
                "labels, or convert the column with .astype('string')."
            )
        try:
            array = pa.array(values, from_pandas=True)
        except (pa.ArrowException, TypeError, ValueError, OverflowError) as error:
            _refuse_mixed(name, values, error)
        if isinstance(array, pa.ChunkedArray):
            array = array.combine_chunks()
        if pa.types.is_dictionary(array.type):
            array = array.dictionary_decode()
        if isinstance(values.dtype, pd.PeriodDtype) or _has_intervals(values):
            array = pa.array([None if pd.isna(one) else str(one) for one in values], pa.string())
            position = None  # Such text only describes the value, so it cannot be corrected.
        return cls(name, position, values.dtype, array)

    def values(self) -> list[Any]:
        """Return Python values. A missing one is ``None``."""
        kind = self.array.type
        if pa.types.is_binary(kind) or pa.types.is_large_binary(kind):
            raise InvalidQuestion(
                f"The column {self.name!r} has bytes, which approvers cannot read. Convert it with "
                ".map(bytes.hex, na_action='ignore')."
            )
        if pa.types.is_float32(kind):  # As a double, 0.1 would read 0.10000000149011612.
            texts = self.array.cast(pa.string()).to_pylist()
            return [None if text is None else float(text) for text in texts]
        values: list[Any] = self._in_microseconds().to_pylist()
        return values

    def _in_microseconds(self) -> Any:
        kind = self.array.type
        if pa.types.is_timestamp(kind):
            target = pa.timestamp("us", kind.tz)
        elif pa.types.is_duration(kind):
            target = pa.duration("us")
        else:
            return self.array
        rounded = self.array.cast(target, safe=False)
        if kind.unit == "ns" and not rounded.cast(kind).equals(self.array):
            counts = self.array.cast(pa.int64()).to_pylist()
            row = next(row for row, count in enumerate(counts) if count and count % 1000)
            raise InvalidQuestion(
                f"Row {row + 1}, column {self.name!r} has nanoseconds, which approvers cannot see. Round "
                "the column with .dt.round('us')."
            )
        return rounded

    def schema(self) -> dict[str, Any]:
        """Return the JSON Schema of its values. It is empty for lists and dictionaries."""
        cls = next((cls for test, cls in _PYTHON_TYPES if test(self.array.type)), object)
        found = column_type(cls)
        if found is None:
            return {}
        if cls is datetime:
            return {**found.schema, ZONED: self.array.type.tz is not None}
        return found.schema


def columns_of(frame: Any) -> list[Column]:
    """Return the index levels that have a meaning, followed by the columns.

    :raises InvalidQuestion: If two have the same name, or one cannot be shown.
    """
    own = [
        Column.of(_name(label), position, frame.iloc[:, position])
        for position, label in enumerate(frame.columns)
    ]
    levels = [level for level in _index_levels(frame) if not any(_repeats(level, one) for one in own)]
    columns = [*levels, *own]
    names = [column.name for column in columns]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise InvalidQuestion(
            f"The DataFrame has two columns or index levels named {repeated[0]!r}. Rename one of them."
        )
    return columns


def rows_of(frame: Any) -> list[dict[str, Any]]:
    """Return each row as a dictionary of Python values."""
    values = {column.name: column.values() for column in columns_of(frame)}
    return rows_from(values, len(frame))


def rows_from(columns: dict[str, list[Any]], count: int) -> list[dict[str, Any]]:
    """Turn columns into *count* rows."""
    if not columns:
        return [{} for _ in range(count)]
    return [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]


def fingerprint(frame: Any) -> str:
    """Return a hash of a frame's content. Its Parquet file also depends on the versions of libraries."""
    columns = {column.name: column.values() for column in columns_of(frame)}
    numbers = frame.index.tolist() if has_row_numbers(frame) else None
    return hashlib.sha256(to_json([columns, numbers], serialize_unknown=True)).hexdigest()


def has_row_numbers(frame: Any) -> bool:
    """Return whether the index only numbers the rows, as it does after reading, filtering or sorting."""
    index = frame.index
    if index.nlevels > 1 or index.name is not None:
        return False
    return len(index) == 0 or bool(pd.api.types.is_integer_dtype(index.dtype))


def _index_levels(frame: Any) -> list[Column]:
    if has_row_numbers(frame):
        return []
    levels = []
    for number, name in enumerate(frame.index.names):
        if name is None:
            name = "index" if frame.index.nlevels == 1 else f"level_{number}"
        levels.append(Column.of(_name(name), None, frame.index.get_level_values(number)))
    return levels


def _repeats(level: Column, column: Column) -> bool:
    """Return whether an index level is a copy of a column, as after ``set_index(drop=False)``."""
    return level.name == column.name and bool(level.array.equals(column.array))


def _name(label: Any) -> str:
    if isinstance(label, tuple):
        return " / ".join(str(part) for part in label if part != "")
    return str(label)


def _has_intervals(values: Any) -> bool:
    return isinstance(values.dtype, pd.IntervalDtype)


def _refuse_mixed(name: str, values: Any, error: Exception) -> NoReturn:
    present = [(row, one) for row, one in enumerate(values, 1) if pd.isna(one) is not True]
    first = type(present[0][1]) if present else object
    others = [(row, one) for row, one in present if type(one) is not first]
    if others:
        row, other = others[0]
        problem = f"Row {row}, column {name!r} has a {type(other).__name__} among {first.__name__} values"
    else:
        problem = f"The column {name!r} has values of type {first.__name__}"
    raise InvalidQuestion(
        f"{problem}, which Airflow cannot pass in a DataFrame. Convert the column, for example with "
        ".astype('string') or pandas.to_numeric()."
    ) from error
