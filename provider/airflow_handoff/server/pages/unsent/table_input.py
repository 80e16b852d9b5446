"""A user's unsent changes to a table, which travel from page to page in one hidden field.

The draft has text, as it is in the controls, so that invalid input survives too. It also has what the user
saw, so that it can be compared with another approver's correction.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.request import controls
from airflow_handoff.server.pages.request.controls import Control
from airflow_handoff.server.pages.request.notation import Notation
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.unsent.browser_storage import BrowserDraft
from airflow_handoff.server.pages.unsent.edits import Edit
from airflow_handoff.server.pages.unsent.passwords import mask_cell

Texts = list[str]
_SIGNATURE_AUDIENCE = "draft"
#: A larger cell has no control, because the form must fit the limit for a request body.
MAX_CELL_BYTES = 16 * 1024


def is_editable(review: TableReview, key: str, column: str) -> bool:
    """Return whether a cell can have a control."""
    if column not in review.table.editable or key not in review.proposed:
        return False
    value = review.proposed[key].get(column)
    return not values.is_nested(value) and values.measure_bytes(value) <= MAX_CELL_BYTES


def create_cell_control(
    review: TableReview, key: str, column: str, value: Any, formats: Formats, name: str = ""
) -> Control:
    """Return the control for a cell whose current value is *value*."""
    label = f"{review.format_row_label(key)}, {review.labels[column]}"
    return controls.create_control(name, label, review.columns[column], value, required=True, formats=formats)


class DraftResult(NamedTuple):
    """The patch with a draft's valid changes, and the error of each invalid cell by row key and column."""

    patch: Patch
    errors: dict[tuple[str, str], str]


@dataclass
class UnsentEdits:
    """The changes by row key, and the controls that the page has for them.

    :param cells: For each edited cell, the text that the user saw and the text that they entered.
    :param excluded: The reason for each row that the user excludes. It is empty until the summary.
    :param included: The excluded rows that the user includes again.
    :param controls: The key, the column and the current text of each control on the page, by its name. The
        column is ``None`` for a checkbox that excludes the row.
    :param checkboxes: The columns whose controls browsers omit if they are not checked.
    :param reasons: The row or rows of each input for a reason, by its name.
    :param replaced_cells: The edits that an action on all matches has replaced, which Undo brings back.
    :param replaced_reasons: The same for exclusions. It is ``None`` for a row that was included again.
    :param row_names: What the page calls the rows that it can change, unless that is their key.
    :param columns: The label of each editable column, and the fields of its :class:`Notation`.
    :param just_edited: The key and the column of each control that the user changed on the submitted page.
        Those changes are later than the action that its Undo button takes back.
    """

    cells: dict[str, dict[str, tuple[Texts, Texts]]] = field(default_factory=dict)
    excluded: dict[str, str] = field(default_factory=dict)
    included: list[str] = field(default_factory=list)
    controls: dict[str, tuple[str, str | None, Texts]] = field(default_factory=dict)
    checkboxes: list[str] = field(default_factory=list)
    reasons: dict[str, str | list[str]] = field(default_factory=dict)
    replaced_cells: dict[str, dict[str, tuple[Texts, Texts]]] = field(default_factory=dict)
    replaced_reasons: dict[str, str | None] = field(default_factory=dict)
    row_names: dict[str, str] = field(default_factory=dict)
    columns: dict[str, tuple[str, Sequence[Any]]] = field(default_factory=dict)
    just_edited: set[tuple[str, str | None]] = field(default_factory=set)

    @classmethod
    def from_form_data(cls, form_data: forms.FormData, *, accepts_expired: bool = False) -> UnsentEdits:
        """Read the draft in a form, and merge the form's inputs into it."""
        if "draft" not in form_data:
            return cls()
        fields = forms.read_signed_value(
            form_data["draft"], _SIGNATURE_AUDIENCE, accepts_expired=accepts_expired
        )
        if fields is None:
            raise ApiError(403, "This page has expired, and its changes were not saved. Reload it.")
        page_draft = cls(**fields)
        draft = replace(page_draft, controls={}, checkboxes=[], reasons={})
        # A page that is still loading lacks its last rows, whose checkboxes would count as not checked.
        is_partial = form_data.getlist("grid") == ["start"]
        for name, (key, column, displayed_texts) in page_draft.controls.items():
            if is_partial and name not in form_data:
                continue
            texts = [controls.normalize_newlines(text) for text in form_data.getlist(name)]
            if column is None:
                draft._read_checkbox(key, was_excluded=bool(displayed_texts), is_checked=bool(texts))
            elif texts or column in page_draft.checkboxes:
                draft._read_cell(key, column, displayed_texts, texts)
        for name, keys in page_draft.reasons.items():
            if name not in form_data:
                continue
            reason = " ".join(form_data[name].split())
            row_keys = [keys] if isinstance(keys, str) else keys
            draft.excluded.update(dict.fromkeys(row_keys, reason))
        return draft

    def _read_cell(self, key: str, column: str, displayed_texts: Texts, texts: Texts) -> None:
        _, previous_texts = self.cells.get(key, {}).get(column, (displayed_texts, displayed_texts))
        if texts != previous_texts:
            self.just_edited.add((key, column))
            self.replaced_cells.get(key, {}).pop(column, None)
        self.edit_cell(key, column, displayed_texts, texts)

    def _read_checkbox(self, key: str, *, was_excluded: bool, is_checked: bool) -> None:
        is_excluded = key in self.excluded or (was_excluded and key not in self.included)
        if is_checked == is_excluded:
            return
        self.just_edited.add((key, None))
        self.replaced_reasons.pop(key, None)
        self._reset_row(key)
        if is_checked and not was_excluded:
            self.excluded[key] = ""
        elif was_excluded and not is_checked:
            self.included.append(key)

    @classmethod
    def from_patches(
        cls, review: TableReview, current_patch: Patch, target_patch: Patch, formats: Formats
    ) -> UnsentEdits:
        """Return the draft that turns one patch into another."""
        draft = cls()
        for change in review.compare_patches(current_patch, target_patch):
            key = change.key
            column = change.column
            if column is None and key in target_patch.excluded:
                draft.exclude_row(key, current_patch, target_patch.excluded[key])
            elif column is None:
                draft.include_row(key, current_patch)
            elif key in review.proposed:
                current_value = review.get_patched_row(key, current_patch).get(column)
                displayed_texts = create_cell_control(review, key, column, current_value, formats).texts
                texts = create_cell_control(review, key, column, change.after, formats).texts
                draft.edit_cell(key, column, displayed_texts, texts)
        return draft

    @classmethod
    def from_browser_draft(
        cls, browser_draft: BrowserDraft, review: TableReview | None, displayed_patch: Patch, formats: Formats
    ) -> UnsentEdits:
        """Return the draft that a browser has kept. Call :meth:`drop_conflicts` before using it.

        :param displayed_patch: The patch of the request when the user made the changes.
        """
        included = [key for key in dict.fromkeys(browser_draft.included) if key not in browser_draft.excluded]
        draft = cls(excluded=dict(browser_draft.excluded), included=included)
        for key, row in browser_draft.cells.items():
            for column, entered_texts in row.items():
                if entered_texts is None:
                    continue
                texts = [controls.normalize_newlines(text) for text in entered_texts[-1:]]
                if review is None or not is_editable(review, key, column):
                    draft.edit_cell(key, column, [], texts)
                    continue
                control = create_cell_control(
                    review, key, column, review.get_patched_row(key, displayed_patch).get(column), formats
                )
                if texts or control.widget == "boolean":
                    draft.edit_cell(key, column, control.texts, texts)
        return draft

    def restore_replaced_cells(self, browser_draft: BrowserDraft) -> None:
        """Take over the edits that Undo brings back, for the cells that this draft still has."""
        for key, row in self.cells.items():
            for column, (displayed_texts, _) in row.items():
                if texts := browser_draft.replaced.get(key, {}).get(column):
                    self.replaced_cells.setdefault(key, {})[column] = (
                        displayed_texts,
                        [controls.normalize_newlines(texts[-1])],
                    )

    def edit_cell(self, key: str, column: str, displayed_texts: Texts, texts: Texts) -> None:
        """Record the content of a cell. It is no change if it is what the user saw."""
        row = {**self.cells.pop(key, {}), column: (displayed_texts, texts)}
        row = {name: (old, new) for name, (old, new) in row.items() if old != new}
        if row:
            self.cells[key] = row

    def exclude_row(self, key: str, current_patch: Patch, reason: str) -> None:
        """Exclude a row. If the request has already excluded it, it keeps that reason."""
        self._reset_row(key)
        if key not in current_patch.excluded:
            self.excluded[key] = reason

    def include_row(self, key: str, current_patch: Patch) -> None:
        """Include a row that the user or the request has excluded."""
        self._reset_row(key)
        if key in current_patch.excluded:
            self.included.append(key)

    def _reset_row(self, key: str) -> None:
        self.excluded.pop(key, None)
        if key in self.included:
            self.included.remove(key)

    def save_for_undo(self, key: str, column: str | None) -> None:
        """Note the user's change to a cell, or to the row's exclusion, before an action replaces it."""
        if column is None:
            self.replaced_reasons.pop(key, None)
            if key in self.excluded or key in self.included:
                self.replaced_reasons[key] = self.excluded.get(key)
        elif edit := self.cells.get(key, {}).get(column):
            self.replaced_cells.setdefault(key, {})[column] = edit
        else:
            self.replaced_cells.get(key, {}).pop(column, None)

    def undo_change(self, key: str, column: str | None) -> None:
        """Remove the user's change to a cell or an exclusion, and bring back the one that it replaced."""
        if column is not None:
            displayed_texts, texts = self.replaced_cells.get(key, {}).pop(column, ([], []))
            self.edit_cell(key, column, displayed_texts, texts)
            return
        self._reset_row(key)
        if key not in self.replaced_reasons:
            return
        if (reason := self.replaced_reasons.pop(key)) is None:
            self.included.append(key)
        else:
            self.excluded[key] = reason

    @property
    def keys(self) -> set[str]:
        """The rows that the user has changed."""
        return {*self.cells, *self.excluded, *self.included}

    def record_labels(self, review: TableReview, formats: Formats) -> None:
        """Note how the page shows its rows and columns, for a later page that does not have the table."""
        keys = self.keys | {key for key, _, _ in self.controls.values()}
        names = {key: review.format_row_name(key, formats) for key in keys - self.row_names.keys()}
        self.row_names = {
            key: name for key, name in (self.row_names | names).items() if key in keys and name != key
        }
        for column in review.table.editable:
            self.columns[column] = review.labels[column], Notation.from_type(review.columns[column])

    def _format_row_name(self, key: str) -> str:
        return self.row_names.get(key) or reveal_invisible(key)

    def format_cell_label(self, key: str, column: str) -> str:
        """Return what a message calls a cell."""
        label, _ = self.columns.get(column, (column, ()))
        return f"{self._format_row_name(key)}, {label}"

    def _format_cell_texts(self, key: str, column: str, texts: Texts, formats: Formats) -> Sequence[str]:
        """Return the content of an edited cell for a message."""
        displayed_texts, _ = self.cells[key][column]
        _, notation = self.columns.get(column, (column, ()))
        return mask_cell(column, displayed_texts, Notation(*notation).format_texts(texts, formats))

    def to_signed_text(self) -> str:
        """Return the value of the hidden field."""
        fields = {name: value for name, value in vars(self).items() if name != "just_edited"}
        return forms.sign_value(fields, _SIGNATURE_AUDIENCE)

    def __bool__(self) -> bool:
        return bool(self.cells or self.excluded or self.included)

    def drop_repeated_exclusions(self, current_patch: Patch) -> int:
        """Remove the exclusions that already apply, and return their number."""
        repeated_keys = self.excluded.keys() & current_patch.excluded.keys()
        for key in repeated_keys:
            del self.excluded[key]
        return len(repeated_keys)

    def drop_conflicts(
        self, review: TableReview, earlier_patch: Patch, current_patch: Patch, formats: Formats
    ) -> list[str]:
        """Remove the changes to cells and rows that are no longer as the user saw them, and describe them."""
        conflicts = []
        self.replaced_cells.clear()
        self.replaced_reasons.clear()
        for key, row in list(self.cells.items()):
            for column, (displayed_texts, texts) in row.items():
                label = self.format_cell_label(key, column)
                masked_texts = self._format_cell_texts(key, column, texts, formats)
                if key in current_patch.excluded and key not in earlier_patch.excluded:
                    reason = controls.quote_texts([current_patch.excluded[key]])
                    conflicts.append(
                        f"{self._format_row_name(key)} is now excluded: {reason}. "
                        f"You entered {controls.quote_texts(masked_texts)}, which was not kept."
                    )
                elif is_editable(review, key, column):
                    control = create_cell_control(
                        review, key, column, review.get_patched_row(key, current_patch).get(column), formats
                    )
                    if control.texts != displayed_texts and control.texts != texts:
                        current_texts = self._format_cell_texts(key, column, control.texts, formats)
                        conflicts.append(controls.describe_conflict(label, masked_texts, current_texts))
                    if control.texts == displayed_texts:
                        continue
                else:
                    conflicts.append(controls.describe_conflict(label, masked_texts, current_texts=None))
                self.edit_cell(key, column, displayed_texts, displayed_texts)
        for key in list(self.excluded):
            if not review.can_exclude(key):
                conflicts.append(f"{self._format_row_name(key)} can no longer be excluded.")
                del self.excluded[key]
        self.included = [key for key in self.included if key in current_patch.excluded]
        return conflicts

    def apply_to_patch(self, review: TableReview, current_patch: Patch, formats: Formats) -> DraftResult:
        """Add the valid changes to the request's patch, and report the invalid ones.

        The edits of an excluded row are neither, and stay in the draft in case it is included again.
        """
        included = set(self.included)
        excluded = {key: reason for key, reason in current_patch.excluded.items() if key not in included}
        excluded |= self.excluded
        changes = {key: dict(row) for key, row in current_patch.changes.items()}
        errors = {}
        for key, row in self.cells.items():
            if key in excluded:
                continue
            for column, (_, texts) in row.items():
                control = create_cell_control(
                    review, key, column, review.get_patched_row(key, current_patch).get(column), formats
                )
                control.texts = texts
                value = control.parse_value()
                messages = control.errors or review.list_cell_errors(key, column, value, formats)
                if messages:
                    errors[key, column] = capitalize_first(messages[0])
                else:
                    changes.setdefault(key, {})[column] = value
        patch, _ = review.validate_patch(Patch(changes, excluded).to_form_values())
        return DraftResult(patch, errors)

    def list_edits(self, formats: Formats) -> list[Edit]:
        """List the edited cells without the table, for a user who can no longer see it."""
        return [
            Edit.from_texts(
                self.format_cell_label(key, column), self._format_cell_texts(key, column, texts, formats)
            )
            for key, row in self.cells.items()
            for column, (_, texts) in row.items()
        ]

    def describe_exclusions(self) -> Iterator[str]:
        """List the rows that the user has excluded or included again."""
        for key, reason in self.excluded.items():
            suffix = f": {reason}" if reason else ""
            yield f"{self._format_row_name(key)} excluded{suffix}"
        for key in self.included:
            yield f"{self._format_row_name(key)} included again"
