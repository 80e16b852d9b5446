"""Rows in a pandas DataFrame. This module is imported only if a result has one."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import numpy as np
import pandas as pd  # type: ignore[import-untyped]

from airflow_handoff._results import frame_columns, modelform
from airflow_handoff._results.frame_columns import Column
from airflow_handoff._results.rows import Schemas, Selected
from airflow_handoff._results.values import is_frame, to_json
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import type_of
from airflow_handoff.hitl.review import Row

#: A column with more categories gets an ordinary input, and only the task checks a correction.
_MAX_CHOICES = 200
#: What pandas and pyarrow raise for a value that does not fit a type.
_CONVERSION_ERRORS = (TypeError, ValueError, ArithmeticError, NotImplementedError)


@dataclass(frozen=True, eq=False)
class Frame:
    """A DataFrame. See :class:`airflow_handoff._results.rows.Rows`."""

    value: Any

    def __len__(self) -> int:
        return len(self.value)

    @functools.cached_property
    def _columns(self) -> dict[str, Column]:
        return {column.name: column for column in frame_columns.columns_of(self.value)}

    @functools.cached_property
    def columns(self) -> dict[str, list[Any]]:
        """The Python values of each column, and of an index that has a meaning."""
        return {name: column.values() for name, column in self._columns.items()}

    @functools.cached_property
    def json(self) -> Sequence[Row]:
        """The rows as JSON values."""
        return frame_columns.rows_from(to_json(self.columns), len(self))

    def key_of(self, name: str) -> str:
        """Return *name*, because a column has only one."""
        return name

    def display_schemas(self) -> Schemas:
        """Take the types from Arrow."""
        return {name: column.schema() for name, column in self._columns.items()}

    def input_schemas(self) -> Schemas:
        """Allow only what each column's dtype can hold. The index cannot be corrected."""
        editable = [one for one in self._columns.values() if one.position is not None and one.schema()]
        return {column.name: _input_schema(column) for column in editable}

    def similar(self, other: Any) -> Any:
        """Convert records to a DataFrame with the same index levels."""
        if is_frame(other):
            return other
        if not other:
            return self.value.iloc[:0]
        # With the object dtype, pandas does not turn integers with missing values into floats.
        frame = pd.DataFrame(list(other), dtype=object).convert_dtypes()
        levels = list(self.value.index.names)
        return frame.set_index(levels) if set(levels) <= set(frame.columns) else frame

    def check_restorable(self, old: Frame) -> None:
        """Require the old rows to fit these columns without changing a value."""
        if old._columns.keys() != self._columns.keys() or set(old.value.columns) != set(self.value.columns):
            raise InvalidQuestion(
                f'"before" has the columns {list(old._columns)!r}, but the result has '
                f"{list(self._columns)!r}. Excluding a change releases the old row, so give both the same "
                "columns and index levels."
            )
        converted = Frame(self._with_these_types(old))
        for name, cells in old.columns.items():
            if converted.columns[name] != cells:
                raise InvalidQuestion(self._does_not_fit(name))

    def _with_these_types(self, old: Frame) -> Any:
        converted = old.value[self.value.columns].copy()
        for column in self._columns.values():
            if column.position is None:
                continue
            try:
                with warnings.catch_warnings():  # An unknown category is reported by the comparison.
                    warnings.simplefilter("ignore")
                    values = converted.iloc[:, column.position].astype(column.dtype)
            except _CONVERSION_ERRORS as error:
                raise InvalidQuestion(self._does_not_fit(column.name)) from error
            converted.isetitem(column.position, values)
        return converted

    def _does_not_fit(self, name: str) -> str:
        return (
            f'"before" has a value in the column {name!r} that the result\'s dtype '
            f"{self._columns[name].dtype} cannot hold, so its change could not be excluded. Give the column "
            "a dtype that fits both, such as Int64 for integers with missing values."
        )

    def select(self, selection: Sequence[Selected], old: Frame) -> Any:
        """Return a new frame. Each row keeps its index label, as after ``DataFrame.drop``."""
        frame = self._corrected([one for one in selection if one.cells])
        positions = [
            one.position if one.old_position is None else len(self) + one.old_position for one in selection
        ]
        if any(one.old_position is not None for one in selection):
            frame = self._followed_by(frame, old, selection)
        return frame if positions == list(range(len(frame))) else frame.iloc[positions]

    def _followed_by(self, frame: Any, old: Frame, selection: Sequence[Selected]) -> Any:
        """Append the old rows. If rows are numbered, a restored one takes the number of its new version."""
        restored = self._with_these_types(old)
        if frame_columns.has_row_numbers(frame):
            labels = [0] * len(old)
            unused = int(frame.index.max()) + 1 if len(frame) else 0
            for one in selection:
                if one.old_position is not None and one.position is not None:
                    labels[one.old_position] = frame.index[one.position]
                elif one.old_position is not None:
                    labels[one.old_position] = unused
                    unused += 1
            restored.index = pd.Index(labels)
        return pd.concat([frame, restored]) if len(frame) else restored

    def _corrected(self, selection: Sequence[Selected]) -> Any:
        frame = self.value.copy()
        for name in dict.fromkeys(name for one in selection for name in one.cells):
            column = self._columns[name]
            values = frame.iloc[:, column.position].array.copy()
            for one in selection:
                if name in one.cells:
                    _set_cell(values, column, one)
            frame.isetitem(column.position, pd.Series(values, index=frame.index, dtype=column.dtype))
        return frame


def _set_cell(values: Any, column: Column, selected: Selected) -> None:
    entered = selected.cells[column.name]
    try:
        value = type_of(column.schema()).to_python(entered)
        if isinstance(value, datetime) and value.tzinfo is not None:
            value = pd.Timestamp(value).tz_convert(column.array.type.tz)
            value = value.to_pydatetime() if column.dtype == object else value
        with np.errstate(over="raise"):
            values[selected.position] = value
    except _CONVERSION_ERRORS:
        raise ValueError(
            f"row {selected.key!r}: column {column.name!r}: {entered!r} does not fit {column.dtype}."
        ) from None


def _input_schema(column: Column) -> dict[str, Any]:
    schema = column.schema()
    dtype = column.dtype
    if isinstance(dtype, pd.CategoricalDtype):
        if len(dtype.categories) <= _MAX_CHOICES:
            schema["enum"] = to_json(Column.of(column.name, None, dtype.categories).values())
    elif schema["type"] == "integer":
        schema |= _integer_limits(column)
    elif schema.get("format") == "decimal":
        schema["type"] = ["string", "number"]
        if isinstance(dtype, pd.ArrowDtype):
            schema["decimalPlaces"] = column.array.type.scale
    is_required = isinstance(dtype, np.dtype) and dtype.kind in "biu"
    return schema if is_required else modelform.nullable(schema)


def _integer_limits(column: Column) -> Mapping[str, int]:
    """Return the range of a small integer type. That of 64 bits would only clutter the page."""
    limits = np.iinfo(column.array.type.to_pandas_dtype())
    if limits.bits < 64:
        return {"minimum": int(limits.min), "maximum": int(limits.max)}
    return {"minimum": 0} if limits.min == 0 else {}


def changed_dtypes(frame: Any, read: Any) -> list[str]:
    """Describe the columns whose dtype is different after Airflow has passed the frame as Parquet."""
    pairs = zip(frame.columns, frame.dtypes, read.dtypes, strict=False)
    return [f"{name!r} from {sent} to {received}" for name, sent, received in pairs if sent != received]
