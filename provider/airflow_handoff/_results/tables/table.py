"""Find the table in a result, and resolve the names by which a Dag refers to its columns."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pydantic import RootModel

from airflow_handoff._results import corrections, keys, transport
from airflow_handoff._results.display import VALUE_FIELD
from airflow_handoff._results.options import Names, ResultOptions, list_names
from airflow_handoff._results.shapes import Shape
from airflow_handoff._results.tables import queries
from airflow_handoff._results.tables.records import RecordRows
from airflow_handoff._results.tables.rows import Rows, Schemas
from airflow_handoff._results.values import is_frame
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.base import Path

RESULT_LABEL = "The result"
BEFORE_LABEL = '"before"'


@dataclass(frozen=True, eq=False)
class ResultTable:
    """The rows of a result as Python objects.

    :param field: The key of the field of *result* that has the rows, or ``None`` if it is the rows itself.
    :param key_columns: The columns that identify a row. Without any, rows are numbered.
    :param before: The rows that are replaced, or a result that has them in the same field.
    :param hint: The annotation of *result*.
    """

    result: Any
    field: str | None
    key_columns: tuple[str, ...] = ()
    before: Any = None
    hint: Any = None

    @property
    def path(self) -> Path:
        """The position of the rows in the result."""
        return () if self.field is None else (self.field,)

    @functools.cached_property
    def rows(self) -> Rows:
        """The proposed rows."""
        rows = _get_rows(self.result, self.field)
        if is_frame(rows):
            from airflow_handoff._results.tables.frames import FrameRows  # It imports pandas.

            return FrameRows.wrap(rows, self.key_columns)
        shape: Shape | None = Shape([self.result], self.hint)
        if shape and self.field is not None:
            shape = shape.members.get(self.field)
        row_hint = shape.item_shape.hint if shape and shape.item_shape else None
        return RecordRows(rows, row_hint)

    @functools.cached_property
    def old_rows(self) -> Rows | None:
        """The rows of ``before``, as the same kind as the proposed ones."""
        if self.before is None:
            return None
        return self.rows.wrap_before(_get_rows(self.before, self.field))

    def find_released_rows(self, result: Any) -> Rows:
        """Return the rows of a corrected result."""
        if result is self.result:
            return self.rows
        return self.rows.wrap_released(_get_rows(result, self.field))

    @functools.cached_property
    def input_schemas(self) -> Schemas:
        """The JSON Schema of each column that can be corrected. Keys and nested values cannot."""
        return {
            name: schema
            for name, schema in self.rows.build_input_schemas().items()
            if name not in self.key_columns and not _is_nested(name, self.rows)
        }

    def resolve_column(self, name: str) -> str:
        """Return the column that a name such as ``amount`` or ``invoices.amount`` refers to."""
        field, column = split_column_name(name, self.result)
        rows = self.rows
        if len(rows) == 0 and self.old_rows:
            rows = self.old_rows
        if field == self.field:
            return rows.resolve_column_name(column)
        return rows.resolve_column_name(name)

    def split_edit(self, edit: bool | Names) -> tuple[list[str], list[str]]:
        """Return the other fields and the columns that *edit* makes editable.

        :raises InvalidQuestion: If it names a column that cannot be corrected.
        """
        if edit is True:
            other_fields = corrections.list_editable_keys(self.result) if self.field else []
            return [key for key in other_fields if key != self.field], list(self.input_schemas)
        other_fields = []
        columns: set[str] = set()
        for name in list_names(edit):
            if self._is_whole_table(name):
                columns.update(self.input_schemas)
            elif (
                name in keys.get_keys_by_name(self.result)
                or split_column_name(name, self.result)[0] != self.field
            ):
                other_fields.append(name)
            elif (column := self.resolve_column(name)) in self.input_schemas:
                columns.add(column)
            elif len(self.rows):
                available = list(self.input_schemas)
                raise InvalidQuestion(f'"edit" names {name!r}, but the editable columns are {available!r}.')
        if not columns:
            return other_fields, []
        return other_fields, [name for name in self.input_schemas if name in columns]

    def _is_whole_table(self, name: str) -> bool:
        if self.field is None:
            return name == VALUE_FIELD and name not in self.rows.columns
        return keys.resolve_key(self.result, name) == self.field


def find_named_table(result: Any, before: Any, options: ResultOptions) -> ResultTable | None:
    """Return the table that ``row_key`` or a column in ``edit`` refers to, if they refer to one.

    :raises InvalidQuestion: If the result has no rows where ``row_key`` says.
    """
    if options.row_key is not None and isinstance(result, RootModel):
        raise InvalidQuestion(
            'The result is a RootModel, but "row_key" needs rows. Return its .root, and annotate the '
            "function with that type, as in `-> list[Invoice]`."
        )
    if options.row_key is not None:
        return _build_keyed_table(result, before, options)
    for name in list_names(options.edit):
        field, column = split_column_name(name, result)
        if name == VALUE_FIELD or name in keys.get_keys_by_name(result) or not column:
            continue
        converted_result = _convert_named_rows(result, field, RESULT_LABEL)
        if _is_rows(_get_rows(converted_result, field)):
            return ResultTable(converted_result, field, hint=options.hint)
    return None


def _build_keyed_table(result: Any, before: Any, options: ResultOptions) -> ResultTable:
    names = list_names(options.row_key)
    field, _ = split_column_name(names[0], result)
    result = _convert_named_rows(result, field, RESULT_LABEL)
    _check_rows(_get_rows(result, field), RESULT_LABEL, names[0])
    if before is not None:
        before = _convert_named_rows(before, field, BEFORE_LABEL)
        _check_rows(_get_rows(before, field), BEFORE_LABEL, names[0])
    table = ResultTable(result, field, key_columns=(), before=before, hint=options.hint)
    return replace(table, key_columns=tuple(dict.fromkeys(map(table.resolve_column, names))))


def find_largest_table(result: Any, hint: Any) -> ResultTable | None:
    """Return the rows that a result is, or the most that one of its fields has. A DataFrame comes first."""
    if _is_rows(result):
        if not is_frame(result) and not result:
            return None
        return ResultTable(result, field=None, hint=hint)
    fields = keys.get_field_values(result) if keys.has_named_fields(result) else {}
    candidates = [key for key in corrections.list_editable_keys(result) if _is_rows(fields.get(key))]
    candidates = [key for key in candidates if is_frame(fields[key]) or len(fields[key]) > 0]
    if not candidates:
        return None
    field = max(candidates, key=lambda key: (is_frame(fields[key]), len(fields[key])))
    return ResultTable(result, field, hint=hint)


def split_column_name(name: str, result: Any) -> tuple[str | None, str]:
    """Split ``invoices.number`` into the key of a field and a column. Either may contain a dot."""
    for field, key in keys.get_keys_by_name(result).items():
        if name.startswith(f"{field}."):
            return key, name.removeprefix(f"{field}.")
    return None, name


def _get_rows(value: Any, field: str | None) -> Any:
    if field is None:
        return value
    return keys.get_field_values(value).get(keys.resolve_key(value, field), value)


def _convert_named_rows(value: Any, field: str | None, label: str) -> Any:
    if field is not None and isinstance(value, Mapping) and field in value:
        return {**value, field: queries.convert_named_rows(value[field], label)}
    return queries.convert_named_rows(value, label)


def _is_rows(value: object) -> bool:
    return is_frame(value) or (isinstance(value, list | tuple) and all(map(_is_row, value)))


def _is_row(value: object) -> bool:
    return keys.has_named_fields(value) and value != {}


def _is_nested(column: str, rows: Rows) -> bool:
    return not {dict, list}.isdisjoint({type(row.get(column)) for row in rows.json})


def _check_rows(value: Any, label: str, row_key: str) -> None:
    if _is_rows(value):
        return
    if isinstance(value, list | tuple):
        number, row = next((number, row) for number, row in enumerate(value, 1) if not _is_row(row))
        raise InvalidQuestion(
            f'{label} cannot be reviewed by "row_key", because row {number} {_describe_invalid_row(row)}'
        )
    if fields := [key for key, item in keys.get_field_values(value).items() if _is_rows(item) and len(item)]:
        advice = f'Name the field too, as in "{fields[0]}.{row_key}".'
    elif hasattr(value, "columns") or hasattr(value, "to_frame"):
        advice = transport.suggest_conversion(value)
    else:
        advice = "Return a list of rows, or a pandas DataFrame."
    raise InvalidQuestion(f'{label} is a {type(value).__name__}, but "row_key" needs rows. {advice}')


def _describe_invalid_row(row: object) -> str:
    if isinstance(row, list | tuple):
        return (
            f"is a {type(row).__name__} without column names. Add them, as in "
            '[dict(zip(["id", "amount"], row, strict=True)) for row in rows].'
        )
    if isinstance(row, Mapping) and None in row:  # From csv.DictReader.
        return "has more cells than the header has columns. Check the file's delimiter and quoting."
    if isinstance(row, Mapping) and row:
        name = next(key for key in row if not isinstance(key, str))
        return f"has the column {name!r}. Column names must be strings."
    description = "empty" if row == {} else f"a {type(row).__name__}"
    return f"is {description}. Use a dictionary, a dataclass or a model."
