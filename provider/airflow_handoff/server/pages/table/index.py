"""Keep recently viewed tables in memory, with the values that pages have derived from their rows.

Loading a table blocks on the database.
"""

from __future__ import annotations

import functools
import re
import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import replace
from datetime import timezone
from typing import Any, Literal, TypeVar

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.fields.base import Choice
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.fields.temporal import Date, DateTime
from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import Patch, Review, Row
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.services import request_files

T = TypeVar("T")
Content = Literal["number", "date", "choice", "text"]
#: The limits of the cache. The size is that of the tables as JSON. The latest table is kept even if larger.
_MAX_TABLES = 8
_MAX_BYTES = 16 * MB
#: The number of derived lists that are kept for each table.
_MAX_DERIVED = 32
#: Text such as a postal code, which would lose its leading zero as a number.
_CODE = re.compile(r"0\d")

_lock = threading.Lock()
_tables: OrderedDict[str, TableIndex] = OrderedDict()


def load(record: RequestRecord, table: ShownTable) -> TableIndex | None:
    """Return a table, or ``None`` if one of its files is missing.

    The files are read and verified every time. Only the work of parsing them is saved.
    """
    distinct = {file.sha256: file for file in table.files}
    contents = {sha256: request_files.read(record, file) for sha256, file in distinct.items()}
    if None in contents.values():
        return None
    identity = table.model_dump_json()
    with _lock:
        found = _tables.get(identity)
    if found is None:
        review = Review.load(table, lambda file: contents[file.sha256])
        if review is None:
            return None
        found = TableIndex(review, sum(file.size for file in distinct.values()))
    _remember(identity, found)
    return found


def _remember(identity: str, index: TableIndex) -> None:
    with _lock:
        _tables[identity] = index
        _tables.move_to_end(identity)
        while len(_tables) > 1 and (
            len(_tables) > _MAX_TABLES or sum(one.size for one in _tables.values()) > _MAX_BYTES
        ):
            _tables.popitem(last=False)


class TableIndex:
    """A table whose rows are addressed by their position. All users and threads share it."""

    def __init__(self, review: Review, size: int = 0) -> None:
        self.review = review
        self.size = size
        self.keys = review.keys
        self.positions = {key: position for position, key in enumerate(self.keys)}
        self.rows = [review.row(key, review.patch) for key in self.keys]
        self._derived: OrderedDict[Hashable, list[Any]] = OrderedDict()
        self._facts: dict[Hashable, Any] = {}

    def derived(self, name: Hashable, convert: Callable[[Row], T]) -> list[T]:
        """Return the result of *convert* for each row. *name* must identify that function."""
        with _lock:
            found = self._derived.get(name)
        if found is None:
            found = [convert(row) for row in self.rows]
        with _lock:
            self._derived[name] = found
            self._derived.move_to_end(name)
            if len(self._derived) > _MAX_DERIVED:
                self._derived.popitem(last=False)
        return found

    def fact(self, name: Hashable, calculate: Callable[[], T]) -> T:
        """Calculate a small value once. It must depend only on the table, and not on a user."""
        if name not in self._facts:
            self._facts[name] = calculate()
        found: T = self._facts[name]
        return found

    def filled_cells(self, column: str) -> list[Any]:
        """Return the values of a column that are not empty, without any corrections."""
        rows = self.review.proposed or self.review.before or {}
        return [value for row in rows.values() if not values.is_empty(value := row.get(column))]

    @functools.cached_property
    def contents(self) -> dict[str, Content]:
        """What each column contains. A column of text, as from a CSV file, can contain numbers or dates."""
        return {name: self._content(name) for name in self.review.columns}

    def _content(self, column: str) -> Content:
        kind = self.review.columns[column]
        if isinstance(kind, Number):
            return "number"
        if isinstance(kind, Date | DateTime):
            return "date"
        if isinstance(kind, Choice):
            return "choice"
        cells = self.filled_cells(column)
        if cells and all(values.number(one) is not None and not _CODE.match(str(one)) for one in cells):
            return "number"
        return "date" if cells and all(values.day(one, timezone.utc) for one in cells) else "text"

    @functools.cached_property
    def zoned_columns(self) -> list[str]:
        """The columns of instants, which pages show in the user's time zone."""
        names = []
        for name, kind in self.review.columns.items():
            if isinstance(kind, DateTime):
                sample = next(iter(self.filled_cells(name)), None)
                if not replace(kind, sample=sample).is_naive:
                    names.append(name)
        return names

    @functools.cached_property
    def differences(self) -> dict[str, list[int]]:
        """The rows that differ from ``before``: all of them, and those of each kind."""
        kinds = [self.review.difference(key) for key in self.keys]
        found = {"differences": [position for position, kind in enumerate(kinds) if kind]}
        for name in ("changed", "added", "removed"):
            found[name] = [position for position, kind in enumerate(kinds) if kind == name]
        return found


class Rows:
    """A table's rows with the corrections in one patch."""

    def __init__(self, index: TableIndex, patch: Patch) -> None:
        self.index = index
        self.review = index.review
        self.patch = patch
        stored = self.review.patch.changes
        self._corrected = {
            index.positions[key]: self.review.row(key, patch)
            for key in {*stored, *patch.changes}
            if key in index.positions and stored.get(key) != patch.changes.get(key)
        }

    def derived(self, name: Hashable, convert: Callable[[Row], T]) -> list[T]:
        """Like :meth:`TableIndex.derived`, with the corrections."""
        found = list(self.index.derived(name, convert))
        for position, row in self._corrected.items():
            found[position] = convert(row)
        return found

    def column(self, column: str, convert: Callable[..., T], *arguments: Hashable) -> list[T]:
        """Convert each cell of a column. *convert* must be a function of a module, not a closure."""
        return self.derived((column, convert, *arguments), lambda row: convert(row.get(column), *arguments))
