"""The rows that a user has chosen to see: the search, the filters and the order."""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Collection, Sequence
from typing import Any

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.table import search, values
from airflow_handoff.server.pages.table.filters import ColumnFilter
from airflow_handoff.server.pages.table.index import Rows

_MAX_QUERY_CHARS = 200


class Selection:
    """The selection in a form, after the button that its field ``go`` names.

    :param invalid: The keys of the rows that have invalid input.
    """

    def __init__(self, rows: Rows, formats: Formats, sent: forms.Sent, invalid: Collection[str] = ()) -> None:
        self.rows = rows
        self.formats = formats
        self.subsets = _subsets(rows, invalid)
        action, _, argument = sent.get("go", "").partition(":")
        self.sort = sent.get("sort", "")
        if action == "sort":
            self.sort = f"-{argument}" if self.sort == argument else argument
        subset = argument if action == "filter" else sent.get("filter", "")
        shows_errors = bool(invalid) and not action and "download" not in sent
        if action == "row" or shows_errors:
            subset = "errors" if shows_errors else "all"
        # All first leaves another subset. If it is selected again, it also removes the search and filters.
        shows_all = action == "filter" and subset == sent.get("filter") == "all"
        if action in ("row", "clear") or shows_errors or shows_all:
            sent = forms.Sent()
        self.subset = subset if subset in self.subsets else next(iter(self.subsets))
        self.query = sent.get("q", "").strip()[:_MAX_QUERY_CHARS]
        removed = argument if action == "unfilter" else None
        self.filters = {
            name: ColumnFilter.of(
                rows.index, name, number, formats, forms.Sent() if str(number) == removed else sent
            )
            for number, name in enumerate(rows.review.columns)
        }
        self.active = [one for one in self.filters.values() if one.is_active]
        self.errors = [f"{one.label}: {one.error}." for one in self.active if one.error]

    @functools.cached_property
    def matches(self) -> Sequence[int]:
        """The positions of the rows, in order. There are none while a filter is invalid."""
        if self.errors:
            return []
        positions = self.subsets[self.subset]
        for one in self.active:
            positions = one.apply(self.rows, positions)
        return self._sorted(search.found(self.rows, positions, self.query, self.formats))

    @property
    def is_everything(self) -> bool:
        """Whether nothing limits the rows."""
        return self.subset == "all" and not self.query and not self.active

    @property
    def fingerprint(self) -> str:
        """A value that changes with the selection, but not with the rows."""
        parts = [self.query, self.sort, self.subset, [one.inputs() for one in self.active]]
        return hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]

    def list_searched_columns(self) -> list[str]:
        """Return the text columns that a filter names, or in which a match has a word of the search."""
        filtered = [column_filter.column for column_filter in self.active if column_filter.texts[0]]
        texts = [name for name, content in self.rows.index.contents.items() if content == "text"]
        return [name for name in texts if name in filtered or self._has_searched_word(name)]

    def _has_searched_word(self, column: str) -> bool:
        words = values.folded(self.query).split()
        if not words or (column,) == self.rows.review.table.key_columns:
            return False
        cells = {str(self.rows.index.rows[position].get(column) or "") for position in self.matches}
        text = values.folded("\n".join(cells))
        return any(word in text for word in words)

    def _sorted(self, positions: Sequence[int]) -> Sequence[int]:
        names = {str(number): name for number, name in enumerate(self.rows.review.columns)}
        name = names.get(self.sort.removeprefix("-"))
        if name is None:
            return positions
        ranks = self.rows.column(name, _rank, self.rows.index.contents[name] == "number")
        filled = [position for position in positions if ranks[position]]
        filled.sort(key=ranks.__getitem__, reverse=self.sort.startswith("-"))
        return filled + [position for position in positions if not ranks[position]]


def carried(sent: forms.Sent) -> list[tuple[str, str]]:
    """Return the fields with which another page, such as the summary, returns to the same rows."""
    names = ("q", "sort", "filter", "selection", "passed")
    return [(name, text) for name, text in sent.items() if text and (name in names or name.startswith("f-"))]


def _subsets(rows: Rows, invalid: Collection[str]) -> dict[str, Sequence[int]]:
    """Return the rows of each button such as Corrected. The first is the default."""
    index = rows.index
    found: dict[str, Sequence[int]] = {**index.differences, "all": range(len(index.keys))}
    for name, keys in (
        ("corrected", rows.patch.changes),
        ("excluded", rows.patch.excluded),
        ("errors", invalid),
    ):
        found[name] = sorted(index.positions[key] for key in keys if key in index.positions)
    return {name: positions for name, positions in found.items() if positions or name == "all"}


def _rank(value: Any, is_numeric: bool) -> tuple[Any, ...]:
    """Order numbers by value and before any text. An empty cell has no rank."""
    if values.is_empty(value):
        return ()
    number = values.number(value) if is_numeric else None
    return (1, values.text_rank(value)) if number is None else (0, number)
