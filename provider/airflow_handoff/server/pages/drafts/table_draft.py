"""A user's unsent changes to a table, which travel from page to page in one hidden field.

The draft has text, as it is in the controls, so that invalid input survives too. It also has what the user
saw, so that it can be compared with another approver's correction.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.text import visible
from airflow_handoff.hitl.tables.review import Patch, Review
from airflow_handoff.hitl.values import input_errors
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.drafts.browser_storage import Saved
from airflow_handoff.server.pages.request import controls
from airflow_handoff.server.pages.request.controls import Control
from airflow_handoff.server.pages.table import values

Texts = list[str]
_SEALED_AS = "draft"
#: A larger cell has no control, because the form must fit the limit for a request body.
MAX_CELL_BYTES = 16 * 1024


def is_editable(review: Review, key: str, column: str) -> bool:
    """Return whether a cell can have a control."""
    if column not in review.table.editable or key not in review.proposed:
        return False
    value = review.proposed[key].get(column)
    return not values.is_nested(value) and values.size(value) <= MAX_CELL_BYTES


def cell(review: Review, key: str, column: str, value: Any, formats: Formats, name: str = "") -> Control:
    """Return the control for a cell whose current value is *value*."""
    label = f"{review.name(key)}, {review.labels[column]}"
    return controls.create(name, label, review.columns[column], value, True, formats)


@dataclass
class Draft:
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
    just_edited: set[tuple[str, str | None]] = field(default_factory=set)

    @classmethod
    def of(cls, sent: forms.Sent) -> Draft:
        """Read the draft in a form, and merge the form's inputs into it."""
        if "draft" not in sent:
            return cls()
        if (stored := forms.unsealed(sent["draft"], _SEALED_AS)) is None:
            raise ApiError(403, "This page has expired, and its changes were not saved. Reload it.")
        page = cls(**stored)
        draft = cls(page.cells, page.excluded, page.included)
        draft.replaced_cells = page.replaced_cells
        draft.replaced_reasons = page.replaced_reasons
        # A page that is still loading lacks its last rows, whose checkboxes would count as not checked.
        is_partial = sent.getlist("grid") == ["start"]
        for name, (key, column, seen) in page.controls.items():
            if is_partial and name not in sent:
                continue
            texts = [controls.newlines(text) for text in sent.getlist(name)]
            if column is None:
                draft._read_checkbox(key, was=bool(seen), now=bool(texts))
            elif texts or column in page.checkboxes:
                draft._read_cell(key, column, seen, texts)
        for name, keys in page.reasons.items():
            if name not in sent:
                continue
            reason = " ".join(sent[name].split())
            draft.excluded.update(dict.fromkeys([keys] if isinstance(keys, str) else keys, reason))
        return draft

    def _read_cell(self, key: str, column: str, seen: Texts, texts: Texts) -> None:
        if texts != self.cells.get(key, {}).get(column, (seen, seen))[1]:
            self.just_edited.add((key, column))
            self.replaced_cells.get(key, {}).pop(column, None)
        self.edit(key, column, seen, texts)

    def _read_checkbox(self, key: str, *, was: bool, now: bool) -> None:
        is_excluded = key in self.excluded or (was and key not in self.included)
        if now == is_excluded:
            return
        self.just_edited.add((key, None))
        self.replaced_reasons.pop(key, None)
        self._reset_row(key)
        if now and not was:
            self.excluded[key] = ""
        elif was and not now:
            self.included.append(key)

    @classmethod
    def between(cls, review: Review, current: Patch, wanted: Patch, formats: Formats) -> Draft:
        """Return the draft that turns one patch into another."""
        draft = cls()
        for change in review.changes(current, wanted):
            key = change.key
            column = change.column
            if column is None and key in wanted.excluded:
                draft.exclude(key, current, wanted.excluded[key])
            elif column is None:
                draft.include(key, current)
            elif key in review.proposed:
                versions = (review.row(key, current).get(column), change.after)
                seen, texts = (cell(review, key, column, value, formats).texts for value in versions)
                draft.edit(key, column, seen, texts)
        return draft

    @classmethod
    def restored(cls, saved: Saved, review: Review | None, seen: Patch, formats: Formats) -> Draft:
        """Return the draft that a browser has kept. Call :meth:`drop_conflicts` before using it.

        :param seen: The patch of the request when the user made the changes.
        """
        included = [key for key in dict.fromkeys(saved.included) if key not in saved.excluded]
        draft = cls(excluded=dict(saved.excluded), included=included)
        for key, row in saved.cells.items():
            for column, entered in row.items():
                texts = [controls.newlines(text) for text in entered[-1:]]
                if review is None or not is_editable(review, key, column):
                    draft.edit(key, column, [], texts)
                    continue
                control = cell(review, key, column, review.row(key, seen).get(column), formats)
                if texts or control.widget == "boolean":
                    draft.edit(key, column, control.texts, texts)
        return draft

    def restore_replaced_cells(self, saved: Saved) -> None:
        """Take over the edits that Undo brings back, for the cells that this draft still has."""
        for key, row in self.cells.items():
            for column, (seen, _) in row.items():
                if texts := saved.replaced.get(key, {}).get(column):
                    self.replaced_cells.setdefault(key, {})[column] = (seen, [controls.newlines(texts[-1])])

    def edit(self, key: str, column: str, seen: Texts, texts: Texts) -> None:
        """Record the content of a cell. It is no change if it is what the user saw."""
        row = {**self.cells.pop(key, {}), column: (seen, texts)}
        if row := {name: pair for name, pair in row.items() if pair[0] != pair[1]}:
            self.cells[key] = row

    def exclude(self, key: str, current: Patch, reason: str) -> None:
        """Exclude a row. If the request has already excluded it, it keeps that reason."""
        self._reset_row(key)
        if key not in current.excluded:
            self.excluded[key] = reason

    def include(self, key: str, current: Patch) -> None:
        """Include a row that the user or the request has excluded."""
        self._reset_row(key)
        if key in current.excluded:
            self.included.append(key)

    def _reset_row(self, key: str) -> None:
        self.excluded.pop(key, None)
        if key in self.included:
            self.included.remove(key)

    def remember(self, key: str, column: str | None) -> None:
        """Note the user's change to a cell, or to the row's exclusion, before an action replaces it."""
        if column is None:
            self.replaced_reasons.pop(key, None)
            if key in self.excluded or key in self.included:
                self.replaced_reasons[key] = self.excluded.get(key)
        elif edit := self.cells.get(key, {}).get(column):
            self.replaced_cells.setdefault(key, {})[column] = edit
        else:
            self.replaced_cells.get(key, {}).pop(column, None)

    def undo(self, key: str, column: str | None) -> None:
        """Remove the user's change to a cell or an exclusion, and bring back the one that it replaced."""
        if column is not None:
            self.edit(key, column, *self.replaced_cells.get(key, {}).pop(column, ([], [])))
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

    @property
    def count(self) -> int:
        """The number of changed cells, exclusions and inclusions."""
        return sum(map(len, self.cells.values())) + len(self.excluded) + len(self.included)

    def sealed(self) -> str:
        """Return the value of the hidden field."""
        stored = {name: value for name, value in vars(self).items() if name != "just_edited"}
        return forms.sealed(stored, _SEALED_AS)

    def __bool__(self) -> bool:
        return bool(self.cells or self.excluded or self.included)

    def drop_conflicts(self, review: Review, earlier: Patch, current: Patch, formats: Formats) -> list[str]:
        """Remove the changes to cells and rows that are no longer as the user saw them, and describe them."""
        conflicts = []
        self.replaced_cells.clear()
        self.replaced_reasons.clear()
        for key, row in list(self.cells.items()):
            for column, (seen, texts) in row.items():
                if key in current.excluded and key not in earlier.excluded:
                    gone = f"{review.name(key)} is now excluded: {controls.quoted([current.excluded[key]])}."
                    conflicts.append(f"{gone} You entered {controls.quoted(texts)}, which was not kept.")
                elif is_editable(review, key, column):
                    now = cell(review, key, column, review.row(key, current).get(column), formats)
                    if now.texts != seen and now.texts != texts:
                        conflicts.append(controls.conflict(now.label, texts, now.texts))
                    if now.texts == seen:
                        continue
                else:
                    conflicts.append(controls.conflict(f"{visible(key)}, {column}", texts, None))
                self.edit(key, column, seen, seen)
        for key in list(self.excluded):
            if key in current.excluded or not review.can_exclude(key):
                why = "is already excluded" if key in current.excluded else "can no longer be excluded"
                conflicts.append(f"{visible(key)} {why}.")
                del self.excluded[key]
        self.included = [key for key in self.included if key in current.excluded]
        return conflicts

    def applied(
        self, review: Review, current: Patch, formats: Formats
    ) -> tuple[Patch, dict[tuple[str, str], str]]:
        """Return the patch with the valid changes, and the error of each invalid cell by key and column."""
        changes = {key: dict(row) for key, row in current.changes.items()}
        errors = {}
        for key, row in self.cells.items():
            for column, (_, texts) in row.items():
                control = cell(review, key, column, review.row(key, current).get(column), formats)
                control.texts = texts
                value = control.value()
                found = control.errors or [
                    text for _, text in input_errors(review.field(key, column), value, formats)
                ]
                if found:
                    errors[key, column] = found[0][:1].upper() + found[0][1:]
                else:
                    changes.setdefault(key, {})[column] = value
        included = set(self.included)
        excluded = {key: reason for key, reason in current.excluded.items() if key not in included}
        return review.checked(Patch(changes, excluded | self.excluded).values())[0], errors

    def described(self) -> Iterator[str]:
        """List the changes without the table, for a user who can no longer see it."""
        for key, row in self.cells.items():
            yield from (
                f"{visible(key)}, {column}: {controls.quoted(pair[1])}" for column, pair in row.items()
            )
        for key, reason in self.excluded.items():
            yield f"{visible(key)} excluded: {reason}" if reason else f"{visible(key)} excluded"
        yield from (f"{visible(key)} included again" for key in self.included)
