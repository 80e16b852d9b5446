"""Change all rows that match a page's filters, or undo that. Only the user's draft changes."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from msgspec import UNSET

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import Choice, dump_sorted_json
from airflow_handoff.hitl.fields.numbers import format_count, format_row_count
from airflow_handoff.hitl.question import MAX_INPUT_BYTES
from airflow_handoff.hitl.tables.review import MAX_REASON_CHARS, Patch, TableReview
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.request.controls import Control
from airflow_handoff.server.pages.table import rowsets
from airflow_handoff.server.pages.table.index import TableIndex
from airflow_handoff.server.pages.unsent.table_input import UnsentEdits, create_cell_control, is_editable

ACTIONS = ("exclude", "include", "set", "undo")


class BulkActionError(Exception):
    """Raised if an action cannot be applied. The draft is unchanged."""


def encode_undo_action(index: TableIndex, column: str | None, keys: Iterable[str]) -> str:
    """Return the value of a button that undoes the changes to a column of some rows, or their exclusion."""
    number = "" if column is None else list(index.review.columns).index(column)
    return f"undo:{number}:{rowsets.encode_positions([index.positions[key] for key in keys])}"


def create_value_control(
    review: TableReview, column: str, formats: Formats, form_data: forms.FormData
) -> Control:
    """Return the input for the new value of a column."""
    kind = review.columns[column]
    if kind.control == "boolean":
        kind = Choice(kind.schema)  # With a checkbox, leaving it alone would mean No.
    name = f"set-{list(review.columns).index(column)}"
    control = Control(
        name, f"New value of {review.labels[column]}", kind, UNSET, required=True, formats=formats
    )
    control.load_form_data(form_data)
    return control


def filter_excludable_keys(review: TableReview, patch: Patch, keys: Iterable[str]) -> list[str]:
    """Return the rows that can be excluded, or that are excluded but still need a reason."""
    if not review.table.allow_exclude:
        return []
    return [key for key in keys if not patch.excluded.get(key) and review.can_exclude(key)]


@dataclass
class BulkEditor:
    """The actions on one user's draft.

    :param current_patch: The patch of the request. *patch* also has the draft.
    :param other_values: The rest of the answer, which counts toward its size.
    """

    index: TableIndex
    formats: Formats
    draft: UnsentEdits
    current_patch: Patch
    patch: Patch
    other_values: Mapping[str, Any]

    def perform_action(self, form_data: forms.FormData) -> tuple[str, str]:
        """Apply the action that a form names. Return a description, and the button that undoes it.

        :raises BulkActionError: If the action is invalid, not allowed or too large.
        """
        action, _, argument = form_data.get("go", "").partition(":")
        number, _, bitmap = argument.partition(":")
        column = {str(index): name for index, name in enumerate(self.index.review.columns)}.get(number)
        if action != "undo":
            bitmap = form_data.get("counted", "")
        positions = rowsets.decode_positions(bitmap, len(self.index.keys))
        keys = [self.index.keys[position] for position in positions]
        if action == "undo":
            keys = [key for key in keys if (key, column) not in self.draft.just_edited]
            for key in keys:
                self.draft.undo_change(key, column)
            return f"Undid the change to {self._format_row_count(len(keys))}.", ""
        if action == "set":
            return self._set_column(keys, column, form_data)
        if not self.index.review.table.allow_exclude:
            raise BulkActionError("This request does not allow excluding rows.")
        if action == "exclude":
            return self._exclude_rows(keys, form_data.get("reason", ""))
        return self._include_rows(keys)

    def _format_row_count(self, rows: int) -> str:
        return format_row_count(rows, self.formats)

    def _exclude_rows(self, keys: Sequence[str], reason: str) -> tuple[str, str]:
        review = self.index.review
        reason = " ".join(reason.split())
        if not reason:
            raise BulkActionError("Enter a reason for excluding these rows.")
        if len(reason) > MAX_REASON_CHARS:
            raise BulkActionError(f"The reason must have at most {MAX_REASON_CHARS} characters.")
        keys = filter_excludable_keys(review, self.patch, keys)
        if not keys:
            raise BulkActionError("None of these rows can be excluded.")
        self._check_size(
            keys,
            lambda key: (
                _measure_entry_bytes(key, reason) - _measure_entry_bytes(key, self.patch.excluded.get(key))
            ),
            "Narrow the filter or shorten the reason",
        )
        for key in keys:
            self.draft.save_for_undo(key, column=None)
            self.draft.exclude_row(key, self.current_patch, reason)
        undo_value = encode_undo_action(self.index, column=None, keys=keys)
        return f"Excluded {self._format_row_count(len(keys))}.", undo_value

    def _include_rows(self, keys: Sequence[str]) -> tuple[str, str]:
        keys = [key for key in keys if key in self.patch.excluded]
        if not keys:
            raise BulkActionError("None of these rows is excluded.")
        for key in keys:
            self.draft.save_for_undo(key, column=None)
            self.draft.include_row(key, self.current_patch)
        undo_value = encode_undo_action(self.index, column=None, keys=keys)
        return f"Included {self._format_row_count(len(keys))} again.", undo_value

    def _set_column(
        self, keys: Sequence[str], column: str | None, form_data: forms.FormData
    ) -> tuple[str, str]:
        review = self.index.review
        if column is None or column not in review.table.editable:
            label = review.labels[column] if column else "This column"
            raise BulkActionError(f"{label} cannot be changed.")
        label = review.labels[column]
        texts = self._read_cell_texts(column, form_data)
        editable_keys = [key for key in keys if is_editable(review, key, column)]
        if not editable_keys:
            raise BulkActionError(f"{label} cannot be changed in these rows.")
        parse_cell = self._build_cell_parser(column, texts)
        self._check_size(
            editable_keys, lambda key: self._measure_growth(key, column, parse_cell(key)), "Narrow the filter"
        )
        changed_keys = [key for key in editable_keys if self._set_cell(key, column, texts, parse_cell(key))]
        value_text = review.format_cell(column, parse_cell(editable_keys[0]), self.formats)
        notice = f"Set {label} to {value_text} in {self._format_row_count(len(changed_keys))}."
        if unchanged_count := len(editable_keys) - len(changed_keys):
            notice += f" {self._format_row_count(unchanged_count)} already had this value."
        if excluded_count := sum(key in self.patch.excluded for key in changed_keys):
            notice += f" The exclusion of {self._format_row_count(excluded_count)} overrides this."
        if locked_count := len(keys) - len(editable_keys):
            notice += f" {self._format_row_count(locked_count)} cannot be changed."
        undo_value = encode_undo_action(self.index, column, changed_keys) if changed_keys else ""
        return notice, undo_value

    def _read_cell_texts(self, column: str, form_data: forms.FormData) -> list[str]:
        """Return the new value of a column as the input of one of its cells would submit it."""
        review = self.index.review
        kind = review.columns[column]
        control = create_value_control(review, column, self.formats, form_data)
        if control.blank and not kind.nullable:
            raise BulkActionError(f"{review.labels[column]}: Enter a value.")
        if kind.control == "boolean" and control.texts == ["false"]:
            return []  # The cell's checkbox is not checked.
        return control.texts[-1:]

    def _measure_growth(self, key: str, column: str, value: object) -> int:
        """Return the number of bytes by which the answer grows if a cell gets this value."""
        review = self.index.review
        old_changes = self.patch.changes.get(key, {})
        new_changes = {name: cell for name, cell in old_changes.items() if name != column}
        if not review.columns[column].are_equal(review.proposed[key].get(column), value):
            new_changes[column] = value
        return _measure_entry_bytes(key, new_changes or None) - _measure_entry_bytes(key, old_changes or None)

    def _build_cell_parser(self, column: str, texts: list[str]) -> Callable[[str], Any]:
        """Return a function that reads *texts* as the cell of a row would, and raises if they are invalid."""
        review = self.index.review
        parsed_values = dict[str, Any]()
        valid_values = set[str]()

        def parse_cell(key: str) -> Any:
            # The current value settles details such as the number of decimal places.
            current_value = review.get_patched_row(key, self.current_patch).get(column)
            cache_key = dump_sorted_json(current_value)
            if cache_key in parsed_values:
                return parsed_values[cache_key]
            control = create_cell_control(review, key, column, current_value, self.formats)
            control.texts = texts
            value = control.parse_value()
            errors = control.errors
            if not errors and dump_sorted_json(value) not in valid_values:
                errors = review.list_cell_errors(key, column, value, self.formats)
            if errors:
                raise BulkActionError(f"{review.labels[column]}: {capitalize_first(errors[0])}.")
            valid_values.add(dump_sorted_json(value))
            parsed_values[cache_key] = value
            return value

        return parse_cell

    def _set_cell(self, key: str, column: str, texts: list[str], value: object) -> bool:
        """Put a value into the draft, and return whether that has changed anything."""
        review = self.index.review
        current_value = review.get_patched_row(key, self.current_patch).get(column)
        is_current = replace(review.columns[column], sample=current_value).are_equal(current_value, value)
        edit = self.draft.cells.get(key, {}).get(column)
        if (edit is None and is_current) or (edit is not None and edit[1] == texts):
            return False
        displayed_texts = create_cell_control(review, key, column, current_value, self.formats).texts
        self.draft.save_for_undo(key, column)
        new_texts = displayed_texts if is_current else texts
        self.draft.edit_cell(key, column, displayed_texts, new_texts)
        return True

    def _check_size(self, keys: Sequence[str], measure_growth: Callable[[str], int], advice: str) -> None:
        """Raise unless an answer can hold the change to all of these rows."""
        size = _measure_json_bytes({**self.other_values, **self.patch.to_form_values()})
        fitting_count = 0
        for number, key in enumerate(keys, 1):
            size += measure_growth(key)
            if size <= MAX_INPUT_BYTES and fitting_count == number - 1:
                fitting_count = number
            if size > 2 * MAX_INPUT_BYTES:
                break  # Later rows can save no more than the size of the present patch.
        if size > MAX_INPUT_BYTES:
            raise BulkActionError(
                f"An answer can hold {MAX_INPUT_BYTES // 1024} KB of changes, so only "
                f"{format_count(fitting_count, self.formats)} of these "
                f"{self._format_row_count(len(keys))} fit. "
                f"{advice}, or reject the request so that its data is corrected."
            )


def _measure_json_bytes(value: object) -> int:
    return len(json.dumps(value, ensure_ascii=False).encode(errors="replace"))


def _measure_entry_bytes(key: str, value: object) -> int:
    """Return the size of an entry of a JSON object. The braces stand in for its separator."""
    return 0 if value is None else _measure_json_bytes({key: value})
