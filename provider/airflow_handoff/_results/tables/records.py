"""Rows that are dictionaries, dataclasses or Pydantic models."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from pydantic import BaseModel

from airflow_handoff._results import corrections, display, keys, models
from airflow_handoff._results.shapes import Shape
from airflow_handoff._results.tables.rows import Schemas, SelectedRow
from airflow_handoff._results.values import is_frame, to_builtin_class, to_jsonable
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.registry import find_column_type
from airflow_handoff.hitl.tables.review import Row


@dataclass(frozen=True)
class RecordRows:
    """A list or tuple of records. See :class:`airflow_handoff._results.tables.rows.Rows`.

    :param hint: The annotation of one row.
    """

    value: Sequence[Any]
    hint: Any = None
    row_number_column = None

    def __len__(self) -> int:
        return len(self.value)

    @functools.cached_property
    def json(self) -> Sequence[Row]:
        """The rows as JSON values."""
        rows: list[Row] = to_jsonable(list(self.value))
        return rows

    @functools.cached_property
    def columns(self) -> Mapping[str, Sequence[Any]]:
        """The Python values of each column."""
        fields = [keys.get_field_values(row) for row in self.value]
        names = dict.fromkeys(name for row in self.json for name in row)
        return {name: [row.get(name) for row in fields] for name in names}

    @functools.cached_property
    def _shape(self) -> Shape:
        return Shape(self.value, self.hint)

    def resolve_column_name(self, name: str) -> str:
        """Resolve the attribute or an alias of a model's field."""
        return keys.resolve_key(self.value[0], name) if self.value else name

    def build_display_schemas(self) -> Schemas:
        """Infer the types from the values."""
        labels = display.collect_model_labels(self.value)
        return {
            name: display.infer_column_schema(cells) | labels.get(name, {})
            for name, cells in self.columns.items()
        }

    def build_input_schemas(self) -> Schemas:
        """Take the types from the model or the annotation, or else infer them from the values."""
        if self.value and isinstance(self.value[0], BaseModel):
            schemas = models.build_input_schemas(self.value)
        else:
            schemas = corrections.build_member_schemas(self._shape)
        return {
            name: schema | display.infer_zone_keyword(self.columns.get(name, ()))
            for name, schema in schemas.items()
        }

    def wrap_released(self, value: Any) -> RecordRows:
        """Keep the annotation."""
        return RecordRows(value, self.hint)

    def wrap_before(self, value: Any) -> RecordRows:
        """Convert mappings to the model or dataclass of these rows, if they are valid as one."""
        if is_frame(value):
            from airflow_handoff._results.tables.frame_columns import list_records  # It imports pandas.

            value = list_records(value)
        if not self.value or isinstance(self.value[0], Mapping):
            return RecordRows(value)
        return RecordRows([_try_convert_row(row, type(self.value[0])) for row in value])

    def check_restorable(self, old: RecordRows) -> None:
        """Require the old rows to have the class of a proposed row."""
        classes = {_get_row_class(row) for row in self.value}
        for number, row in enumerate(old.value, 1):
            if classes and _get_row_class(row) not in classes:
                raise InvalidQuestion(
                    f'Row {number} of "before" is not a valid {type(self.value[0]).__name__}, so excluding '
                    "its change would release a row of another type."
                )

    def select_rows(self, selection: Sequence[SelectedRow], old: RecordRows) -> Any:
        """Return the released rows. Those without a correction are the same objects."""
        rows = []
        for selected in selection:
            if selected.old_position is not None:
                self._check_old_row(old.value[selected.old_position], selected.key)
                rows.append(old.value[selected.old_position])
            elif selected.position is not None:
                rows.append(self._correct_row(self.value[selected.position], selected))
        return tuple(rows) if isinstance(self.value, tuple) else rows

    @functools.cached_property
    def _column_classes(self) -> dict[str, set[type]]:
        return {
            name: set(map(_generalize_class, set(map(type, column.non_null_values))))
            for name, column in self._shape.members.items()
        }

    def _check_old_row(self, row: Any, key: str) -> None:
        """Refuse to release a row of ``before`` that has another shape. A model has validated its own."""
        cells = keys.get_field_values(row)
        for name, column in self._shape.members.items():
            classes = self._column_classes[name]
            if name not in cells and len(column.values) == len(self) > 0:
                problem = f"has no {name!r}"
            elif (
                classes
                and cells.get(name) is not None
                and _generalize_class(type(cells[name])) not in classes
            ):
                problem = f"has another type of value in {name!r} than the proposed rows"
            else:
                continue
            raise ValueError(
                f"row {key!r}: excluding it would release its old version, which {problem}. Correct the row "
                "instead, or reject the request."
            )

    def _correct_row(self, row: Any, selected: SelectedRow) -> Any:
        if not selected.cells:
            return row
        try:
            return corrections.correct_record(self._shape, row, selected.cells)
        except ValueError as error:
            raise ValueError(f"row {selected.key!r}: {error}") from None


def _generalize_class(cls: type) -> type:
    """Return one class for all numbers, one for all nested values, and the base class of other cells."""
    column = find_column_type(to_builtin_class(cls))
    if column is None:
        return object
    return float if column.python_type in (int, Decimal) else column.python_type


def _get_row_class(row: object) -> type:
    return dict if isinstance(row, Mapping) else type(row)


def _try_convert_row(row: Any, cls: type) -> Any:
    if not isinstance(row, Mapping):
        return row
    if issubclass(cls, BaseModel):
        by_key = {keys.get_json_key(cls, name): value for name, value in row.items()}
        arguments = keys.rename_to_input_keys(cls, by_key)
    else:
        arguments = row
    with contextlib.suppress(TypeError, ValueError):
        return cls(**arguments)
    return row
