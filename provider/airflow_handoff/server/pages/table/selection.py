"""The rows that a user has chosen to see: the search, the filters and the order."""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Collection, Sequence

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.text import fold_text
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.table import rowsets, search, values
from airflow_handoff.server.pages.table.filters import ColumnFilter
from airflow_handoff.server.pages.table.index import PatchedRows

_MAX_QUERY_CHARS = 200


class RowSelection:
    """The search, filters and order in a form, updated for the pressed button, which is in its field ``go``.

    :param invalid_keys: The keys of the rows that have invalid input.
    """

    def __init__(
        self,
        rows: PatchedRows,
        formats: Formats,
        form_data: forms.FormData,
        invalid_keys: Collection[str] = (),
    ) -> None:
        self.rows = rows
        self.formats = formats
        self.subsets = _build_subsets(rows, invalid_keys)
        action, _, argument = form_data.get("go", "").partition(":")
        self.sort = _choose_sort(form_data.get("sort", ""), action, argument)
        shows_errors = bool(invalid_keys) and not action and "download" not in form_data
        subset = "errors" if shows_errors else _choose_subset(form_data.get("filter", ""), action, argument)
        self.subset = subset if subset in self.subsets else next(iter(self.subsets))
        if shows_errors or _clears_search_and_filters(form_data, action, argument):
            form_data = forms.FormData()
        self.query = form_data.get("q", "").strip()[:_MAX_QUERY_CHARS]
        removed_number = argument if action == "unfilter" else None
        self.filters = _read_filters(rows, formats, form_data, removed_number)
        self.active_filters = [
            column_filter for column_filter in self.filters.values() if column_filter.is_active
        ]
        self.errors = [
            f"{column_filter.label}: {column_filter.error}."
            for column_filter in self.active_filters
            if column_filter.error
        ]

    @functools.cached_property
    def matches(self) -> Sequence[int]:
        """The positions of the rows, in order. There are none while a filter is invalid."""
        if self.errors:
            return []
        positions = self.subsets[self.subset]
        for column_filter in self.active_filters:
            positions = column_filter.apply(self.rows, positions)
        return self._sort_positions(search.find_matches(self.rows, positions, self.query, self.formats))

    @property
    def is_everything(self) -> bool:
        """Whether nothing limits the rows."""
        return self.subset == "all" and not self.query and not self.active_filters

    @property
    def fingerprint(self) -> str:
        """A value that changes with the selection, but not with the rows."""
        parts = [
            self.query,
            self.sort,
            self.subset,
            [column_filter.to_form_fields() for column_filter in self.active_filters],
        ]
        return hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]

    def list_searched_columns(self) -> list[str]:
        """Return the text columns that a filter names, or in which a match has a word of the search."""
        filtered_columns = [
            column_filter.column for column_filter in self.active_filters if column_filter.texts[0]
        ]
        text_columns = [name for name, content in self.rows.index.contents.items() if content == "text"]
        return [name for name in text_columns if name in filtered_columns or self._has_searched_word(name)]

    def _has_searched_word(self, column: str) -> bool:
        words = fold_text(self.query).split()
        is_only_key_column = self.rows.review.table.key_columns == (column,)
        if not words or is_only_key_column:
            return False
        cells = {str(self.rows.index.rows[position].get(column) or "") for position in self.matches}
        text = fold_text("\n".join(cells))
        return any(word in text for word in words)

    def _sort_positions(self, positions: Sequence[int]) -> Sequence[int]:
        names = {str(number): name for number, name in enumerate(self.rows.review.columns)}
        name = names.get(self.sort.removeprefix("-"))
        if name is None:
            return positions
        sort_keys = self.rows.map_column(name, values.build_sort_key)
        filled_positions = [position for position in positions if sort_keys[position]]
        filled_positions.sort(key=sort_keys.__getitem__, reverse=self.sort.startswith("-"))
        return filled_positions + [position for position in positions if not sort_keys[position]]


def list_selection_fields(form_data: forms.FormData) -> list[tuple[str, str]]:
    """Return the fields with which another page, such as the summary, returns to the same rows."""
    names = ("q", "sort", "filter", "selection", "passed")
    return [
        (name, text) for name, text in form_data.items() if text and (name in names or name.startswith("f-"))
    ]


def _choose_sort(current_sort: str, action: str, argument: str) -> str:
    """Return the order after a button was pressed. A second click on a column reverses it."""
    if action != "sort":
        return current_sort
    return f"-{argument}" if current_sort == argument else argument


def _choose_subset(current_subset: str, action: str, argument: str) -> str:
    if action == "filter":
        return argument
    if action == "row":
        return "all"
    return current_subset


def _clears_search_and_filters(form_data: forms.FormData, action: str, argument: str) -> bool:
    if action == "filter":
        # One click on All leaves the current subset. A second click also removes the search and filters.
        return argument == "all" and form_data.get("filter") == "all"
    return action in ("row", "clear")


def _read_filters(
    rows: PatchedRows, formats: Formats, form_data: forms.FormData, removed_number: str | None
) -> dict[str, ColumnFilter]:
    """Return the filter of each column. That of the column at *removed_number* is empty."""
    filters = {}
    for number, name in enumerate(rows.review.columns):
        filter_data = forms.FormData() if str(number) == removed_number else form_data
        filters[name] = ColumnFilter.from_form_data(rows.index, name, number, formats, filter_data)
    return filters


def _build_subsets(rows: PatchedRows, invalid_keys: Collection[str]) -> dict[str, Sequence[int]]:
    """Return the rows of each button such as Corrected. The first is the default."""
    index = rows.index
    subsets: dict[str, Sequence[int]] = {**index.differences, "all": range(len(index.keys))}
    for name, keys in (
        ("corrected", rows.patch.changes),
        ("excluded", rows.patch.excluded),
        ("errors", invalid_keys),
    ):
        subsets[name] = sorted(index.positions[key] for key in keys if key in index.positions)
    return {name: positions for name, positions in subsets.items() if positions or name == "all"}


class Paging:
    """The page of the matches that a form asks for.

    A page starts after the rows that the user has passed, not at a number. A correction can move a row or
    remove it from the matches, and Next must still show the first row that was not shown yet.

    :param focus: The position of a row that the page must have.
    """

    def __init__(
        self, selection: RowSelection, form_data: forms.FormData, page_size: int, focus: int | None = None
    ) -> None:
        matches = selection.matches
        action = form_data.get("go", "")
        row_count = len(selection.rows.index.keys)
        passed_positions: set[int] = set()
        starts_over = focus is not None or action.partition(":")[0] in ("filter", "apply")
        if not starts_over and form_data.get("selection") == selection.fingerprint:
            passed_positions.update(rowsets.decode_positions(form_data.get("passed", ""), row_count))
            if action == "next":
                passed_positions.update(rowsets.decode_positions(form_data.get("shown", ""), row_count))
        ordered_positions = [position for position in matches if position in passed_positions]
        first = len(ordered_positions)
        ordered_positions += [position for position in matches if position not in passed_positions]
        if focus is not None and focus in ordered_positions:
            first = ordered_positions.index(focus) // page_size * page_size
        elif action == "previous" or first == len(ordered_positions):
            first = max(first - page_size, 0)
        self.total = len(ordered_positions)
        self.first = first
        self.positions = ordered_positions[first : first + page_size]
        self.last = first + len(self.positions)
        #: The hidden fields of the page.
        self.inputs = [
            ("selection", selection.fingerprint),
            ("passed", rowsets.encode_positions(ordered_positions[:first])),
            ("shown", rowsets.encode_positions(self.positions)),
            ("counted", rowsets.encode_positions(matches)),
        ]
