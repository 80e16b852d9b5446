"""Keep recently viewed tables in memory, with the values that pages have derived from their rows.

Loading a table blocks on the database.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Hashable
from dataclasses import replace
from datetime import UTC
from typing import Any, Literal, TypeVar

from airflow_handoff._store.cache import LruCache
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.fields.base import Choice, dump_sorted_json
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.fields.temporal import Date, DateTime
from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import Patch, Row, TableReview
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.services import request_files

T = TypeVar("T")
ColumnContent = Literal["number", "date", "choice", "text"]
#: The limits of the cache. The size is that of the tables as JSON. The latest table is kept even if larger.
_MAX_TABLES = 8
_MAX_BYTES = 16 * MB
#: The number of derived lists that are kept for each table.
_MAX_DERIVED_LISTS = 32
#: Text such as a postal code, which would lose its leading zero as a number.
_LEADING_ZERO = re.compile(r"0\d")

_tables: LruCache[str, TableIndex] = LruCache(_MAX_TABLES, max_total_size=_MAX_BYTES)


def load_table(record: RequestRecord, table: ShownTable) -> TableIndex | None:
    """Return a table, or ``None`` if one of its files is missing.

    The files are read and verified every time. Only the work of parsing them is saved.
    """
    files_by_hash = {file.sha256: file for file in table.files}
    contents = {sha256: request_files.read_file(record, file) for sha256, file in files_by_hash.items()}
    if None in contents.values():
        return None
    cache_key = table.model_dump_json()
    index = _tables.get(cache_key)
    if index is None:
        review = TableReview.load(table, lambda file: contents[file.sha256])
        if review is None:
            return None
        index = TableIndex(review, sum(file.size for file in files_by_hash.values()))
        _tables.put(cache_key, index, index.size)
    return index


def reveal_corrections(index: TableIndex, patch: Patch) -> TableIndex:
    """Return the table for users who can answer. They see what approvers have typed into masked cells."""
    review = index.review
    typed_cells = review.find_masked_corrections(patch)
    if not typed_cells:
        return index
    cache_key = review.table.model_dump_json() + dump_sorted_json(typed_cells)
    revealed = _tables.get(cache_key)
    if revealed is None:
        rows = {key: {**review.released[key], **cells} for key, cells in typed_cells.items()}
        changes = {**review.patch.changes, **{key: patch.changes[key] for key in typed_cells}}
        typed_patch = replace(review.patch, changes=changes)
        typed_review = replace(review, released={**review.released, **rows}, patch=typed_patch)
        revealed = TableIndex(typed_review, index.size)
        _tables.put(cache_key, revealed, index.size)
    return revealed


class TableIndex:
    """A table whose rows are addressed by their position. All users and threads share it."""

    def __init__(self, review: TableReview, size: int = 0) -> None:
        self.review = review
        self.size = size
        self.keys = review.keys
        self.positions = {key: position for position, key in enumerate(self.keys)}
        self.rows = [review.get_shown_row(key, review.patch) for key in self.keys]
        self._derived: LruCache[Hashable, list[Any]] = LruCache(_MAX_DERIVED_LISTS)
        self._computed_values: dict[Hashable, Any] = {}

    def map_rows(self, cache_key: Hashable, convert: Callable[[Row], T]) -> list[T]:
        """Return the result of *convert* for each row. *cache_key* must identify that function."""
        results = self._derived.get(cache_key)
        if results is None:
            results = [convert(row) for row in self.rows]
            self._derived.put(cache_key, results)
        return results

    def compute_once(self, cache_key: Hashable, calculate: Callable[[], T]) -> T:
        """Calculate a small value once. It must depend only on the table, and not on a user."""
        if cache_key not in self._computed_values:
            self._computed_values[cache_key] = calculate()
        value: T = self._computed_values[cache_key]
        return value

    def list_filled_cells(self, column: str) -> list[Any]:
        """Return the values of a column that are not empty, without any corrections."""
        rows = self.review.proposed or self.review.before or {}
        return [row[column] for row in rows.values() if not values.is_empty(row.get(column))]

    @functools.cached_property
    def contents(self) -> dict[str, ColumnContent]:
        """What each column contains. A column of text, as from a CSV file, can contain numbers or dates."""
        return {name: self._classify_column(name) for name in self.review.columns}

    def _classify_column(self, column: str) -> ColumnContent:
        kind = self.review.columns[column]
        if isinstance(kind, Number):
            return "number"
        if isinstance(kind, Date | DateTime):
            return "date"
        if isinstance(kind, Choice):
            return "choice"
        cells = self.list_filled_cells(column)
        are_numbers = all(
            values.parse_number(cell) is not None and not _LEADING_ZERO.match(str(cell)) for cell in cells
        )
        if cells and are_numbers:
            return "number"
        if cells and all(values.parse_date(cell, UTC) for cell in cells):
            return "date"
        return "text"

    @functools.cached_property
    def zoned_columns(self) -> list[str]:
        """The columns of instants, which pages show in the user's time zone."""
        names = []
        for name, kind in self.review.columns.items():
            if isinstance(kind, DateTime):
                sample = next(iter(self.list_filled_cells(name)), None)
                if not replace(kind, sample=sample).is_naive:
                    names.append(name)
        return names

    @functools.cached_property
    def differences(self) -> dict[str, list[int]]:
        """The rows that differ from ``before``: all of them, and those of each kind."""
        kinds = [self.review.classify_difference(key) for key in self.keys]
        positions_by_kind = {"differences": [position for position, kind in enumerate(kinds) if kind]}
        for name in ("changed", "added", "removed"):
            positions_by_kind[name] = [position for position, kind in enumerate(kinds) if kind == name]
        return positions_by_kind


class PatchedRows:
    """A table's rows with the corrections in one patch."""

    def __init__(self, index: TableIndex, patch: Patch) -> None:
        self.index = index
        self.review = index.review
        self.patch = patch
        stored_changes = self.review.patch.drop_excluded_corrections().changes
        changes = patch.drop_excluded_corrections().changes
        self._corrected_rows = {
            index.positions[key]: self.review.get_shown_row(key, patch)
            for key in {*stored_changes, *changes}
            if key in index.positions and stored_changes.get(key) != changes.get(key)
        }

    def map_rows(self, cache_key: Hashable, convert: Callable[[Row], T]) -> list[T]:
        """Like :meth:`TableIndex.map_rows`, with the corrections."""
        results = list(self.index.map_rows(cache_key, convert))
        for position, row in self._corrected_rows.items():
            results[position] = convert(row)
        return results

    def map_column(self, column: str, convert: Callable[..., T], *arguments: Hashable) -> list[T]:
        """Convert each cell of a column. *convert* must be a function of a module, not a closure."""
        return self.map_rows((column, convert, *arguments), lambda row: convert(row.get(column), *arguments))
