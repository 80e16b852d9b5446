"""One page of a table under review, with its sums and the controls that change it."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import FieldType, Formats, rendering
from airflow_handoff.hitl.presentation.prose import describe_whitespace
from airflow_handoff.hitl.tables.correction import select_compared_texts
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.request.controls import Control
from airflow_handoff.server.pages.table import bulk, common_values, sums, values
from airflow_handoff.server.pages.table.index import PatchedRows, TableIndex
from airflow_handoff.server.pages.table.selection import Paging, RowSelection
from airflow_handoff.server.pages.unsent.table_input import (
    MAX_CELL_BYTES,
    UnsentEdits,
    create_cell_control,
    is_editable,
)

PAGE_ROWS = 100
#: A table with at most this many rows is read at a glance, and needs no search or filters.
_FEW_ROWS = 5
#: The controls of one page and the text in them, which must fit the limit for a request body.
_MAX_PAGE_CONTROLS = 1_000
_MAX_PAGE_BYTES = 32 * 1024


class GridCell(NamedTuple):
    """A cell to render.

    :param text: Its value. It is empty if a control shows all of it.
    :param was: The values that it replaces: in ``before``, and as proposed.
    :param compared: Instead of both, the old and the new text of each change to a long value.
    :param note: Names the whitespace that *text* does not spell out.
    :param if_excluded: What to show instead of the control while the row's checkbox is checked.
    """

    text: str
    was: Sequence[str]
    control: Control | None
    compared: Sequence[tuple[str, str]] = ()
    note: str = ""
    if_excluded: GridCell | None = None


class GridLine(NamedTuple):
    """A row to render.

    :param name: Its heading. *label* also has the other key columns.
    :param about: Its amount, which a narrow screen shows below its name.
    :param checkbox: The name of the control that excludes it, if it has one.
    :param reason: Why it is excluded. It is ``None`` if it is not.
    """

    key: str
    name: str
    label: str
    about: str
    cells: Sequence[GridCell]
    difference: str | None
    checkbox: str | None
    reason: str | None
    authors: Sequence[str]


class BulkActions(NamedTuple):
    """The actions on all matches, with the number of rows that each would change.

    :param columns: The label and the input of each editable column, by its position.
    """

    excludable: int
    includable: int
    settable: int
    columns: Mapping[int, tuple[str, Control]]


@dataclass
class Grid:
    """A table as one user sees it. Creating it adds the page's controls to the draft.

    :param current_patch: The patch of the request. *draft* has the user's changes, and *patch* includes them.
    :param errors: The errors in the draft, by key and column.
    :param form_data: The form, whose ``go`` names the button that was pressed.
    :param authors: Who has changed each row, by key.
    :param is_refused: Whether an action on all matches has failed, so that its input must be kept.
    """

    index: TableIndex
    formats: Formats
    current_patch: Patch
    patch: Patch
    draft: UnsentEdits = field(default_factory=UnsentEdits)
    errors: Mapping[tuple[str, str], str] = field(default_factory=dict)
    form_data: forms.FormData = field(default_factory=forms.FormData)
    authors: Mapping[str, Sequence[str]] = field(default_factory=dict)
    read_only: bool = True
    is_refused: bool = False

    def __post_init__(self) -> None:
        self.review = self.index.review
        self.rows = PatchedRows(self.index, self.patch)
        self.pressed = self.form_data.get("go", "")
        self.focus = self.pressed.removeprefix("row:") if self.pressed.startswith("row:") else None
        self.selection = RowSelection(
            self.rows, self.formats, self.form_data, {key for key, _ in self.errors}
        )
        size = self.index.compute_once("page size", self._compute_page_size) if self.editable else PAGE_ROWS
        focus = None if self.focus is None else self.index.positions.get(self.focus)
        self.paging = Paging(self.selection, self.form_data, size, focus)
        keys = [self.index.keys[position] for position in self.paging.positions]
        self._own_keys = self.draft.keys
        self.lines = [self._build_line(number, key) for number, key in enumerate(keys)]

    @functools.cached_property
    def heading(self) -> str | None:
        """The key column that heads each row. Rows without one are numbered."""
        return next((name for name in self.review.table.key_columns if name in self.review.columns), None)

    @functools.cached_property
    def columns(self) -> list[str]:
        """The columns after the heading, starting with the other key columns."""
        keys = [name for name in self.review.table.key_columns if name in self.review.columns]
        return [*keys[1:], *(name for name in self.review.columns if name not in keys)]

    @functools.cached_property
    def editable(self) -> Sequence[str]:
        """The columns that have controls."""
        return () if self.read_only else self.review.table.editable

    @property
    def is_small(self) -> bool:
        """Whether all its rows are in view."""
        is_filtered = self.selection.query or self.selection.active_filters
        return len(self.index.keys) <= _FEW_ROWS and not is_filtered and len(self.lines) == self.paging.total

    @functools.cached_property
    def has_cards(self) -> bool:
        """Whether a narrow screen shows each row as a card, because its controls would be out of sight."""
        return not self.read_only and bool(self.editable or self.review.table.allow_exclude)

    @property
    def has_notes(self) -> bool:
        """Whether a row of this page was changed or excluded."""
        return any(line.authors or line.reason for line in self.lines)

    @functools.cached_property
    def numeric(self) -> set[str]:
        """The columns that are aligned right."""
        return {name for name, content in self.index.contents.items() if content == "number"}

    @functools.cached_property
    def match_sums(self) -> list[sums.FormattedSum]:
        """What an approval releases of the matches."""
        return sums.format_sums(
            self.rows, sums.sum_released_rows(self.rows, self.selection.matches), self.formats
        )

    @functools.cached_property
    def excluded(self) -> list[int]:
        """The matches that are excluded."""
        keys = self.index.keys
        excluded = self.patch.excluded
        return [position for position in self.selection.matches if keys[position] in excluded]

    @functools.cached_property
    def excluded_sums(self) -> list[sums.FormattedSum]:
        """The sums of the excluded matches. With ``before``, an exclusion does not remove an amount."""
        if self.review.before is not None or not self.excluded:
            return []
        return sums.format_sums(self.rows, sums.sum_rows(self.rows, self.excluded), self.formats)

    @property
    def change_count(self) -> int:
        """The number of the user's exclusions, inclusions, and changed cells outside excluded rows."""
        draft = self.draft
        cell_count = sum(len(row) for key, row in draft.cells.items() if key not in self.patch.excluded)
        return cell_count + len(draft.excluded) + len(draft.included)

    @property
    def withheld_sums(self) -> list[str]:
        """Why some sums are not shown."""
        return sums.explain_withheld_sums(self.index)

    @property
    def matched_values(self) -> list[common_values.MatchedValues]:
        """The values that text filters and the search have found, because one name can be part of another."""
        matches = self.selection.matches
        return [
            common_values.count_matched_values(self.rows, matches, column, self.formats)
            for column in self.selection.list_searched_columns()
        ]

    @property
    def action_input(self) -> forms.FormData:
        """The input for an action that was not applied. Without JavaScript, Enter searches instead."""
        if self.is_refused or self.pressed == "search":
            return self.form_data
        return forms.FormData()

    @property
    def outdated_sums(self) -> list[str]:
        """The labels of the summed columns that only the task can calculate from the user's changes."""
        return sums.list_calculated_sums(self.index) if self.draft.cells else []

    @property
    def actions(self) -> BulkActions | None:
        """The actions on all matches, if there are any."""
        table = self.review.table
        keys = [self.index.keys[position] for position in self.selection.matches]
        if self.read_only or not keys or not (table.allow_exclude or table.editable):
            return None
        form_data = self.action_input
        columns = {
            number: (
                self.review.labels[name],
                bulk.create_value_control(self.review, name, self.formats, form_data),
            )
            for number, name in enumerate(self.review.columns)
            if name in table.editable and self.review.columns[name].control != "fixed"
        }
        settable = sum(key in self.review.proposed for key in keys)
        return BulkActions(
            len(bulk.filter_excludable_keys(self.review, self.patch, keys)),
            len(self.excluded),
            settable,
            columns,
        )

    def _compute_page_size(self) -> int:
        """Return the most rows whose controls fit in a request body, even if they are the largest rows."""
        row_sizes = []
        for row in self.index.rows:
            cell_sizes = (len(str(row.get(name)).encode(errors="replace")) for name in self.editable)
            row_sizes.append(sum(min(size, MAX_CELL_BYTES) for size in cell_sizes))
        row_sizes.sort()
        for count in (PAGE_ROWS, 50, 20, 10, 5, 2):
            if (
                count * len(self.editable) <= _MAX_PAGE_CONTROLS
                and sum(row_sizes[-count:]) <= _MAX_PAGE_BYTES
            ):
                return count
        return 1

    def _build_line(self, number: int, key: str) -> GridLine:
        review = self.review
        row = review.get_shown_row(key, self.patch)
        checkbox = None
        if not self.read_only and review.can_exclude(key):
            checkbox = f"x-{number}"
            texts = ["true"] if key in self.current_patch.excluded else []
            self.draft.controls[checkbox] = (key, None, texts)
        authors = list(dict.fromkeys(self.authors.get(key, ())))
        if key in self._own_keys and "you" not in authors:
            authors.append("you")
        name = key
        if self.heading:
            name = review.format_cell(self.heading, row.get(self.heading), self.formats)
        # The first column is on the screen anyway.
        is_amount_first = not set(self.columns[:1]).isdisjoint(sums.list_amount_columns(self.index))
        about = "" if is_amount_first else sums.format_row_amounts(self.index, row, self.formats)
        label = review.format_row_name(key, self.formats)
        cells = list(self._iter_cells(number, key, label, has_checkbox=checkbox is not None))
        reason = self.patch.excluded.get(key)
        return GridLine(
            key,
            name,
            label,
            about,
            cells,
            review.classify_difference(key),
            checkbox,
            reason,
            authors,
        )

    def _iter_cells(
        self, line_number: int, key: str, label: str, *, has_checkbox: bool
    ) -> Iterator[GridCell]:
        review = self.review
        row = self.review.get_patched_row(key, self.current_patch)
        edits = self.draft.cells.get(key, {})
        earlier_rows = [
            version
            for version in ((review.before or {}).get(key), review.proposed.get(key))
            if version is not None
        ]
        remaining_bytes = _MAX_PAGE_BYTES
        for number, name in enumerate(self.columns):
            value = row.get(name)
            control = None
            if (
                name in self.editable
                and is_editable(review, key, name)
                and values.measure_bytes(value) <= remaining_bytes
            ):
                remaining_bytes -= values.measure_bytes(value)
                control = self._register_control(key, name, value, f"c-{line_number}-{number}")
                control.label = f"{label}, {review.labels[name]}"
            versions = [version.get(name) for version in earlier_rows]
            if control is None and key in self.patch.excluded:
                yield self._build_proposed_cell(name, versions)
                continue
            earlier_values = _drop_repeated_values(review.columns[name], [*versions, value])
            if name in edits:
                value = review.get_patched_row(key, self.patch).get(name)
            else:
                earlier_values.pop()
            cell = self._build_cell(name, value, earlier_values, control)
            if control is not None and has_checkbox:
                cell = cell._replace(if_excluded=self._build_proposed_cell(name, versions))
            yield cell

    def _build_proposed_cell(self, column: str, versions: Sequence[Any]) -> GridCell:
        """Build a cell without any corrections, from its values in ``before`` and in the proposal."""
        *earlier_values, value = _drop_repeated_values(self.review.columns[column], versions)
        return self._build_cell(column, value, earlier_values, control=None)

    def _build_cell(
        self, column: str, value: Any, earlier_values: Sequence[Any], control: Control | None
    ) -> GridCell:
        review = self.review
        kind = review.columns[column]
        changes = itertools.pairwise([*earlier_values, value])
        compared = [
            texts for old, new in changes if old != new and (texts := select_compared_texts(kind, old, new))
        ]
        if compared and len(compared) == len(earlier_values):
            return GridCell(text="", was=(), control=control, compared=compared)
        earlier_texts = [review.format_cell(column, earlier, self.formats) for earlier in earlier_values]
        if control is not None and control.widget != "fixed":
            return GridCell("", earlier_texts, control)
        is_prose = (
            isinstance(value, str) and column not in review.table.key_columns and kind.control != "choice"
        )
        if earlier_texts or not is_prose:
            return GridCell(review.format_cell(column, value, self.formats), earlier_texts, control)
        text = rendering.format_cell(kind, value, self.formats, rendering.Layout.PAGE)
        return GridCell(text, was=(), control=control, note=describe_whitespace([value]))

    def _register_control(self, key: str, column: str, value: Any, name: str) -> Control:
        control = create_cell_control(self.review, key, column, value, self.formats, name)
        self.draft.controls[name] = (key, column, control.texts)
        if control.widget == "boolean" and column not in self.draft.checkboxes:
            self.draft.checkboxes.append(column)
        if edit := self.draft.cells.get(key, {}).get(column):
            _, control.texts = edit
            if (key, column) in self.errors:
                control.errors = [self.errors[key, column]]
        return control


def _drop_repeated_values(kind: FieldType, versions: Sequence[Any]) -> list[Any]:
    return [
        value
        for index, value in enumerate(versions)
        if index == 0 or not kind.are_equal(versions[index - 1], value)
    ]
