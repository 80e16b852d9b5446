"""Rows in a pandas DataFrame. This module is imported only if a result has one."""

from __future__ import annotations

import functools
import itertools
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

import numpy as np
import pandas as pd  # type: ignore[import-untyped]

from airflow_handoff._results import keys
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.tables import frame_columns
from airflow_handoff._results.tables.frame_columns import FrameColumn
from airflow_handoff._results.tables.rows import Schemas, SelectedRow
from airflow_handoff._results.values import is_frame, to_jsonable
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.tables.review import Row

#: A column with more categories gets an ordinary input, and only the task checks a correction.
_MAX_CHOICES = 200
#: What pandas and pyarrow raise for a value that does not fit a type.
_CONVERSION_ERRORS = (TypeError, ValueError, ArithmeticError, NotImplementedError)


@dataclass(frozen=True, eq=False)
class FrameRows:
    """A DataFrame. See :class:`airflow_handoff._results.tables.rows.Rows`.

    :param shows_row_numbers: Whether an unnamed integer index is a column.
    """

    value: pd.DataFrame
    key_columns: tuple[str, ...]
    shows_row_numbers: bool

    @classmethod
    def wrap(cls, value: pd.DataFrame, key_columns: tuple[str, ...]) -> FrameRows:
        """Show the index unless it only counts the rows."""
        is_key = frame_columns.INDEX in key_columns and frame_columns.INDEX not in value.columns
        return cls(value, key_columns, is_key or not frame_columns.has_default_index(value))

    def __len__(self) -> int:
        return len(self.value)

    @functools.cached_property
    def _columns(self) -> dict[str, FrameColumn]:
        columns = frame_columns.list_columns(self.value, with_row_numbers=self.shows_row_numbers)
        return {column.name: column for column in columns}

    @property
    def row_number_column(self) -> str | None:
        """The column of an unnamed integer index, unless it is part of the key."""
        if not (self.shows_row_numbers and frame_columns.has_row_numbers(self.value)):
            return None
        name = next(iter(self._columns))
        return None if name in self.key_columns else name

    @functools.cached_property
    def columns(self) -> dict[str, list[Any]]:
        """The Python values of each column, and of an index that has a meaning."""
        return {name: column.values for name, column in self._columns.items()}

    @functools.cached_property
    def json(self) -> Sequence[Row]:
        """The rows as JSON values."""
        shown_columns = {name: column.shown_values for name, column in self._columns.items()}
        return frame_columns.transpose_to_rows(to_jsonable(shown_columns), len(self))

    def resolve_column_name(self, name: str) -> str:
        """Return *name*, because a column has only one."""
        return name

    def build_display_schemas(self) -> Schemas:
        """Take the types from Arrow."""
        return {name: column.build_schema() for name, column in self._columns.items()}

    def build_input_schemas(self) -> Schemas:
        """Allow only what each column's dtype can hold. The index cannot be corrected."""
        return {
            name: _build_input_schema(column) for name, column in self._columns.items() if column.is_editable
        }

    def wrap_released(self, value: pd.DataFrame) -> FrameRows:
        """Show the same columns, whatever exclusions have left of the index."""
        return replace(self, value=value)

    def wrap_before(self, value: Any) -> FrameRows:
        """Convert records to a DataFrame with the same index levels."""
        if len(value) == 0:
            return replace(self, value=self.value.iloc[:0])
        if not is_frame(value):
            # With the object dtype, pandas does not turn integers with missing values into floats.
            value = pd.DataFrame([keys.get_field_values(row) for row in value], dtype=object).convert_dtypes()
            levels = list(self.value.index.names)
            if set(levels) <= set(value.columns):
                value = value.set_index(levels, drop=set(levels).isdisjoint(self.value.columns))
        old = FrameRows.wrap(value, self.key_columns)
        if old.row_number_column and not self.row_number_column:
            return replace(old, shows_row_numbers=False)
        return old

    def check_restorable(self, old: FrameRows) -> None:
        """Require the old rows to fit these columns without changing a value."""
        if len(old) == 0 or not self._columns:
            return
        names = [name for name in self._columns if name != self.row_number_column]
        old_names = [name for name in old._columns if name != old.row_number_column]
        if set(old_names) != set(names) or set(old.value.columns) != set(self.value.columns):
            raise InvalidQuestion(
                f'"before" has the columns {old_names!r}, but the result has {names!r}. Excluding a change '
                "releases the old row, so give both the same columns and index levels."
            )
        converted = replace(old, value=self._convert_columns(old.value))
        for name, cells in old.columns.items():
            if converted.columns[name] != cells:
                raise InvalidQuestion(self._describe_dtype_conflict(name))

    def _convert_columns(self, old: pd.DataFrame) -> pd.DataFrame:
        converted = old[self.value.columns].copy()
        for column in self._columns.values():
            if column.position is None:
                continue
            try:
                values = _convert_values(converted.iloc[:, column.position], column.dtype)
            except _CONVERSION_ERRORS as error:
                raise InvalidQuestion(self._describe_dtype_conflict(column.name)) from error
            converted.isetitem(column.position, values)
        return converted

    def _describe_dtype_conflict(self, name: str) -> str:
        return (
            f'"before" has a value in the column {name!r} that the result\'s dtype '
            f"{self._columns[name].dtype} cannot hold, so its change could not be excluded. Give the column "
            "a dtype that fits both, such as Int64 for integers with missing values."
        )

    def select_rows(self, selection: Sequence[SelectedRow], old: FrameRows) -> pd.DataFrame:
        """Return a new frame. Each row keeps its index label, as after ``DataFrame.drop``."""
        frame = self._apply_corrections([row for row in selection if row.cells])
        restored: list[SelectedRow] = []
        positions = []
        for row in selection:
            if row.old_position is None:
                positions.append(row.position)
            else:
                positions.append(len(self) + len(restored))
                restored.append(row)
        if restored:
            old_rows = self._restore_rows(restored, old)
            frame = pd.concat([frame, old_rows]) if len(frame) else old_rows
        if positions == list(range(len(frame))):
            return frame
        return frame.iloc[positions]

    def _restore_rows(self, restored: Sequence[SelectedRow], old: FrameRows) -> pd.DataFrame:
        """Return rows of ``before`` with these dtypes, so that appending them changes no other row."""
        rows = old.value.iloc[[row.old_position for row in restored]]
        if not self._columns:
            return rows
        rows = self._convert_columns(rows)
        is_numbered = self.row_number_column or not self.shows_row_numbers
        if is_numbered and frame_columns.has_row_numbers(self.value):
            return rows.set_axis(pd.Index(self._number_rows(restored, old)))
        try:
            return rows.set_axis(self._convert_index(rows.index))
        except _CONVERSION_ERRORS:
            names = ", ".join(repr(row.key) for row in restored[:5])
            raise ValueError(
                f"the old index of an excluded row ({names}) has another type than that of the proposed "
                "rows. Correct the row instead, or reject the request."
            ) from None

    def _number_rows(self, restored: Sequence[SelectedRow], old: FrameRows) -> list[int]:
        """Give a changed row the number of its new version. A removed row keeps a number that was shown."""
        numbers = self.value.index.tolist()
        old_numbers = old.value.index.tolist() if old.row_number_column else []
        free_numbers = itertools.count(max([*numbers, *old_numbers], default=-1) + 1)
        used_numbers = set(numbers)
        labels = []
        for row in restored:
            if row.position is not None:
                labels.append(numbers[row.position])
            elif old_numbers and old.value.index[row.old_position] not in used_numbers:
                labels.append(int(old.value.index[row.old_position]))
            else:
                labels.append(next(free_numbers))
        return labels

    def _convert_index(self, old: pd.Index) -> pd.Index:
        index = self.value.index
        if len(index) == 0:
            return old
        if set(old.names) != set(index.names):
            raise ValueError("The levels differ.")
        if old.names != index.names:
            old = old.reorder_levels(index.names)
        levels = []
        for number in range(index.nlevels):
            labels = old.get_level_values(number)
            converted = _convert_values(labels, index.get_level_values(number).dtype)
            if (
                FrameColumn.from_pandas(name="", position=None, values=converted).values
                != FrameColumn.from_pandas(name="", position=None, values=labels).values
            ):
                raise ValueError("A label would change.")
            levels.append(converted)
        if isinstance(index, pd.MultiIndex):
            return pd.MultiIndex.from_arrays(levels)
        return levels[0]

    def _apply_corrections(self, selection: Sequence[SelectedRow]) -> pd.DataFrame:
        frame = self.value.copy()
        for name in dict.fromkeys(name for row in selection for name in row.cells):
            column = self._columns[name]
            values = frame.iloc[:, column.position].array.copy()
            for row in selection:
                if name in row.cells:
                    _set_cell(values, column, row)
            frame.isetitem(column.position, pd.Series(values, index=frame.index, dtype=column.dtype))
        return frame


def _convert_values(values: Any, dtype: Any) -> Any:
    with warnings.catch_warnings():  # Callers find an unknown category by comparing the values.
        warnings.simplefilter("ignore")
        return values.astype(dtype)


def _set_cell(values: Any, column: FrameColumn, selected: SelectedRow) -> None:
    """Store a correction, unless the dtype cannot hold it exactly."""
    correction = selected.cells[column.name]
    column_type = resolve_schema_type(column.build_schema())
    try:
        value = column_type.to_python(correction)
        if isinstance(value, datetime) and value.tzinfo is not None:
            value = pd.Timestamp(value).tz_convert(column.array.type.tz)
            if column.dtype == object:
                value = value.to_pydatetime()
        with np.errstate(over="raise"):
            values[selected.position] = value
        stored_column = FrameColumn.from_pandas(
            column.name, position=None, values=pd.Series(values[[selected.position]], dtype=column.dtype)
        )
        fits = column_type.are_equal(to_jsonable(stored_column.values[0]), correction)
    except _CONVERSION_ERRORS:
        fits = False
    if not fits:
        raise ValueError(
            f"row {selected.key!r}: column {column.name!r} cannot hold {correction!r} exactly, because its "
            f"type is {column.dtype}."
        )


def _build_input_schema(column: FrameColumn) -> dict[str, Any]:
    schema = column.build_schema()
    dtype = column.dtype
    if isinstance(dtype, pd.CategoricalDtype):
        if len(dtype.categories) <= _MAX_CHOICES:
            categories = FrameColumn.from_pandas(column.name, position=None, values=dtype.categories)
            schema["enum"] = to_jsonable(categories.shown_values)
    elif schema["type"] == "integer":
        schema |= _get_integer_limits(column)
    elif schema.get("format") == "decimal":
        schema["type"] = ["string", "number"]
        if isinstance(dtype, pd.ArrowDtype):
            schema["decimalPlaces"] = column.array.type.scale
    is_required = isinstance(dtype, np.dtype) and dtype.kind in "biu"
    return schema if is_required else modelform.make_nullable(schema)


def _get_integer_limits(column: FrameColumn) -> Mapping[str, int]:
    """Return the range of a small integer type. That of 64 bits would only clutter the page."""
    limits = np.iinfo(column.array.type.to_pandas_dtype())
    if limits.bits < 64:
        return {"minimum": int(limits.min), "maximum": int(limits.max)}
    return {"minimum": 0} if limits.min == 0 else {}


def describe_changed_dtypes(frame: pd.DataFrame, received_frame: pd.DataFrame) -> list[str]:
    """Describe the columns whose dtype is different after Airflow has passed the frame as Parquet."""
    pairs = zip(frame.columns, frame.dtypes, received_frame.dtypes, strict=False)
    return [
        f"{name!r} from {old_dtype} to {new_dtype}"
        for name, old_dtype, new_dtype in pairs
        if old_dtype != new_dtype
    ]
