"""Check that a table can be shown faithfully, and write the rows that approvers see."""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from airflow.sdk import Param

from airflow_handoff._results import masking
from airflow_handoff._results.options import ResultOptions, list_names
from airflow_handoff._results.tables import table_files
from airflow_handoff._results.tables.rows import Rows, Schemas
from airflow_handoff._results.tables.table import BEFORE_LABEL, RESULT_LABEL, ResultTable
from airflow_handoff._results.values import is_frame
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.files import MAX_TABLE_BYTES, MB, File
from airflow_handoff.hitl.masking import has_password_format
from airflow_handoff.hitl.presentation.text import humanize_name
from airflow_handoff.hitl.question import find_json_problems
from airflow_handoff.hitl.state import MaskedCells, ShownTable
from airflow_handoff.hitl.tables.review import (
    CHANGES,
    EXCLUDED,
    KEY_SEPARATOR,
    Patch,
    Row,
    TableReview,
    format_row_key,
    index_rows,
)

MAX_ROWS = 20_000
MAX_COLUMNS = 100
_TOO_LARGE_ADVICE = "Show only the rows that differ, or map the approval over batches."


@dataclass(frozen=True)
class TableProposal:
    """A table that is ready to be shown.

    :param files: The content of the files that *shown_table* refers to, which are not stored yet.
    :param other_fields: The fields of the result that ``edit`` names apart from the table.
    """

    table: ResultTable
    shown_table: ShownTable
    files: Mapping[str, bytes]
    other_fields: Sequence[str]

    @classmethod
    def from_table(
        cls, table: ResultTable, options: ResultOptions, not_secret: Collection[str]
    ) -> TableProposal:
        """Describe *table*.

        :raises InvalidQuestion: If it exceeds a limit, or its rows are not identified by their key.
        """
        _check_rows(table.rows, RESULT_LABEL)
        if table.old_rows is not None:
            _check_rows(table.old_rows, BEFORE_LABEL)
            if options.allow_exclude:
                table.rows.check_restorable(table.old_rows)
        other_fields, editable = table.split_edit(options.edit)
        columns = _merge_display_schemas(table) | {name: table.input_schemas[name] for name in editable}
        if len(columns.keys() - {table.rows.row_number_column}) > MAX_COLUMNS:
            raise InvalidQuestion(f"The table has {len(columns)} columns. The limit is {MAX_COLUMNS}.")

        proposed = masking.mask_rows(table.rows.json, columns, not_secret)
        _check_keys(table, table.rows.json, proposed, RESULT_LABEL)
        hidden = _find_hidden_columns(table.rows.json, proposed)
        hidden.update(name for name in editable if has_password_format(columns[name]))  # It may be empty.
        contents = {}
        before = None
        if table.old_rows is not None:
            before = masking.mask_rows(table.old_rows.json, columns, not_secret)
            _check_keys(table, table.old_rows.json, before, BEFORE_LABEL)
            hidden |= _find_hidden_columns(table.old_rows.json, before)
            before = _respell_keys(table, table.old_rows, before)
            before = _copy_row_numbers(table, proposed, before)
            proposed = _mark_hidden_changes(table, table.old_rows, proposed, before, hidden)
            contents[table_files.BEFORE] = _encode_rows(before, BEFORE_LABEL)
        contents[table_files.PROPOSED] = _encode_rows(proposed, RESULT_LABEL)

        files = {name: File.from_content(name, content) for name, content in contents.items()}
        shown_table = ShownTable(
            label=humanize_name(table.field or "rows"),
            field=table.field,
            key=_compact_key_columns(table.key_columns),
            columns=json.dumps(columns),
            editable=tuple(editable),
            allow_exclude=options.allow_exclude,
            proposed=files[table_files.PROPOSED],
            before=files.get(table_files.BEFORE),
            released=files[table_files.PROPOSED].model_copy(update={"name": table_files.RELEASED}),
            rows=len(proposed),
            hidden=tuple(name for name in columns if name in hidden),
            masked_cells=_find_masked_cells(table, proposed, hidden.intersection(editable), not_secret),
            sum_columns=_resolve_sum_columns(table, options, columns),
            sum_by=options.sum_by and _resolve_existing_column(table, options.sum_by, "sum_by", columns),
        )
        return cls(table, _add_summary(shown_table, proposed, before), contents, other_fields)

    def build_patch_params(self) -> dict[str, Param]:
        """Return the form fields that correct the table."""
        shown_table = self.shown_table
        row = f"<{KEY_SEPARATOR.join(shown_table.key_columns) or 'row number'}>"
        descriptions = {}
        if shown_table.editable:
            example = f'{{"{row}": {{"{shown_table.editable[0]}": <new value>}}}}'
            columns = ", ".join(shown_table.editable)
            descriptions[CHANGES] = f"All corrections, as {example}. Editable columns: {columns}."
        if shown_table.allow_exclude:
            descriptions[EXCLUDED] = f'All excluded rows, as {{"{row}": "<reason>"}}.'
        return {name: Param({}, description=text, type="object") for name, text in descriptions.items()}


def _compact_key_columns(columns: tuple[str, ...]) -> str | tuple[str, ...] | None:
    """Return a single column as a string, which is how the REST API shows it."""
    if len(columns) == 1:
        return columns[0]
    return columns or None


def _add_summary(
    shown_table: ShownTable, proposed: Sequence[Row], before: Sequence[Row] | None
) -> ShownTable:
    rows = index_rows(proposed, shown_table.key_columns)
    old = None if before is None else index_rows(before, shown_table.key_columns)
    review = TableReview(shown_table, rows, old, rows, Patch())
    differences = Counter(filter(None, map(review.classify_difference, review.keys)))
    return table_files.summarize_table(review).model_copy(update={"differences": dict(differences)})


def _check_rows(rows: Rows, label: str) -> None:
    if len(rows) > MAX_ROWS:
        raise InvalidQuestion(
            f"{label} has {len(rows):,} rows. The limit is {MAX_ROWS:,}. {_TOO_LARGE_ADVICE}"
        )
    if is_frame(rows.value):
        if (count := len(rows.value.columns)) > MAX_COLUMNS:
            raise InvalidQuestion(f"{label} has {count} columns. The limit is {MAX_COLUMNS}.")
        return  # Unlike JSON, Parquet can hold infinity.
    for name, cells in rows.columns.items():
        for number, cell in enumerate(cells, 1):
            if isinstance(cell, (float, Decimal)) and not _is_finite(cell):
                raise InvalidQuestion(
                    f"{label} has NaN or infinity in row {number}, column {name!r}. Replace it with None."
                )


def _is_finite(number: float | Decimal) -> bool:
    if isinstance(number, Decimal):
        return number.is_finite()
    return math.isfinite(number)


def _merge_display_schemas(table: ResultTable) -> Schemas:
    schemas = table.rows.build_display_schemas()
    if not table.old_rows:
        return schemas
    for name, old in table.old_rows.build_display_schemas().items():
        new = schemas.get(name, {})
        if "type" not in new:
            schemas[name] = {**old, **new}
        elif "type" in old and not _is_comparable(new, old):
            schemas[name] = {key: value for key, value in new.items() if key in ("title", "readOnly")}
    return schemas


def _is_comparable(new: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    new_type = resolve_schema_type(new)
    old_type = resolve_schema_type(old)
    return type(new_type) is type(old_type) or (isinstance(new_type, Number) and isinstance(old_type, Number))


def _find_hidden_columns(rows: Sequence[Row], shown_rows: Sequence[Row]) -> set[str]:
    differing_pairs = (
        (row, shown_row) for row, shown_row in zip(rows, shown_rows, strict=True) if row != shown_row
    )
    return {name for row, shown_row in differing_pairs for name in row if row[name] != shown_row[name]}


def _find_masked_cells(
    table: ResultTable, proposed: Sequence[Row], columns: Collection[str], not_secret: Collection[str]
) -> MaskedCells | None:
    if not columns:
        return None
    rows = index_rows(table.rows.json, table.key_columns)
    shown_rows = index_rows(proposed, table.key_columns)
    keys_by_column = {}
    for name in sorted(columns):
        keys = frozenset(key for key, row in rows.items() if row.get(name) != shown_rows[key].get(name))
        has_sensitive_name = name not in not_secret and masking.is_sensitive(name)
        is_secret = has_sensitive_name or has_password_format(table.input_schemas[name])
        keys_by_column[name] = None if is_secret or len(keys) == len(rows) else keys
    return MaskedCells(columns=tuple(keys_by_column.items()))


def _check_keys(table: ResultTable, rows: Sequence[Row], shown_rows: Sequence[Row], label: str) -> None:
    if not table.key_columns:
        return
    number_by_key: dict[str, int] = {}
    for number, (row, shown_row) in enumerate(zip(rows, shown_rows, strict=True), 1):
        if problem := _find_key_problem(table.key_columns, row, shown_row, number):
            raise InvalidQuestion(f"{label} has {problem}")
        key = format_row_key([row[column] for column in table.key_columns])
        if number_by_key.setdefault(key, number) != number:
            key_name = KEY_SEPARATOR.join(table.key_columns)
            raise InvalidQuestion(
                f"{label} has the {key_name} {key!r} in rows {number_by_key[key]} and "
                f'{number}. "row_key" must be unique, and can be a list of several columns.'
            )
    if problems := find_json_problems(dict.fromkeys(number_by_key)):
        raise InvalidQuestion(f'{label} has a key that {problems[0]}. Choose another "row_key".')


def _find_key_problem(columns: Sequence[str], row: Row, shown_row: Row, number: int) -> str | None:
    for column in columns:
        if f"\ufeff{column}" in row:
            return f'a byte order mark before the column {column!r}. Open the file with encoding="utf-8-sig".'
        if column not in row:
            return f'no {column!r} in row {number}, which "row_key" requires. The columns are {list(row)!r}.'
        if isinstance(row[column], dict | list):
            return f'a nested value in row {number}, column {column!r}. Choose another "row_key".'
        if shown_row[column] != row[column]:
            return (
                f'a {column!r} in row {number} that is masked as a secret. Choose another "row_key", or '
                'list the column in "not_secret".'
            )
    if all(row[column] in (None, "") for column in columns):  # A part of a key may be empty.
        return f'no {columns[0]!r} in row {number}, which "row_key" requires.'
    return None


def _respell_keys(table: ResultTable, old_rows: Rows, before: Sequence[Row]) -> list[Row]:
    """Spell each key of ``before`` as the proposal does, so that 1.0 is the row 1 and not another."""
    if not len(table.rows) or not before:
        return list(before)
    spellings = {}
    for key, row in zip(_list_python_keys(table.rows, table), table.rows.json, strict=True):
        spellings[key] = {column: row[column] for column in table.key_columns}
    used_keys = set(index_rows(before, table.key_columns))
    rows: list[Row] = []
    for key, row in zip(_list_python_keys(old_rows, table), before, strict=True):
        spelling = spellings.get(key)
        if spelling and (text := format_row_key(list(spelling.values()))) not in used_keys:
            used_keys.add(text)
            row = {**row, **spelling}
        rows.append(row)
    return rows


def _copy_row_numbers(table: ResultTable, proposed: Sequence[Row], before: list[Row]) -> list[Row]:
    """Give each old row the number of its new version, with which an exclusion would release it."""
    column = table.rows.row_number_column
    if column is None:
        return before
    rows = index_rows(before, table.key_columns)
    for key, new in index_rows(proposed, table.key_columns).items():
        if key in rows:
            rows[key] = {**rows[key], column: new[column]}
    return list(rows.values())


def _list_python_keys(rows: Rows, table: ResultTable) -> list[tuple[Any, ...]]:
    return list(zip(*(rows.columns[column] for column in table.key_columns), strict=True))


def _mark_hidden_changes(
    table: ResultTable,
    old_rows: Rows,
    proposed: Sequence[Row],
    before: Sequence[Row],
    hidden: Collection[str],
) -> list[Row]:
    """Mark the masked cells that look like those of ``before`` although their values differ."""
    rows = list(proposed)
    if not hidden:
        return rows
    old_positions = {key: position for position, key in enumerate(index_rows(before, table.key_columns))}
    for position, key in enumerate(index_rows(proposed, table.key_columns)):
        old_position = old_positions.get(key)
        if old_position is None:
            continue
        for name in hidden:
            cell = rows[position].get(name)
            differs = table.rows.json[position].get(name) != old_rows.json[old_position].get(name)
            if differs and cell == before[old_position].get(name):
                rows[position] = {**rows[position], name: masking.mark_as_changed(cell)}
    return rows


def _encode_rows(rows: Sequence[Row], label: str) -> bytes:
    content = table_files.encode_file(rows)
    if len(content) > MAX_TABLE_BYTES:
        raise InvalidQuestion(
            f"{label} has {len(content) / MB:.1f} MB of rows as JSON. The limit is "
            f"{MAX_TABLE_BYTES // MB} MB. Leave out some columns. {_TOO_LARGE_ADVICE}"
        )
    return content


def _resolve_sum_columns(
    table: ResultTable, options: ResultOptions, columns: Schemas
) -> tuple[str, ...] | None:
    if options.sum_columns is None:
        return None
    return tuple(
        _resolve_existing_column(table, name, "sum_columns", columns)
        for name in list_names(options.sum_columns)
    )


def _resolve_existing_column(table: ResultTable, name: str, argument: str, columns: Schemas) -> str:
    column = table.resolve_column(name)
    if columns and column not in columns:
        raise InvalidQuestion(f'"{argument}" names {name!r}, but the columns are {list(columns)!r}.')
    return column
