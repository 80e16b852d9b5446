"""A user's unsent changes to a table, which travel from page to page in one hidden field.

The draft has text, as it is in the controls, so that invalid input survives too. It also has what the user
saw, so that it can be compared with another approver's correction.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.hitl.text import visible
from airflow_handoff.hitl.values import input_errors
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import controls, forms
from airflow_handoff.server.pages.controls import Control

Texts = list[str]
_SEALED_AS = "draft"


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
    :param reasons: The row of each input for a reason, by its name.
    """

    cells: dict[str, dict[str, tuple[Texts, Texts]]] = field(default_factory=dict)
    excluded: dict[str, str] = field(default_factory=dict)
    included: list[str] = field(default_factory=list)
    controls: dict[str, tuple[str, str | None, Texts]] = field(default_factory=dict)
    checkboxes: list[str] = field(default_factory=list)
    reasons: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, sent: forms.Sent) -> Draft:
        """Read the draft in a form, and merge the form's inputs into it."""
        if "draft" not in sent:
            return cls()
        if (stored := forms.unsealed(sent["draft"], _SEALED_AS)) is None:
            raise ApiError(403, "This page has expired, and its changes were not saved. Reload it.")
        page = cls(**stored)
        draft = cls(page.cells, page.excluded, page.included)
        for name, (key, column, seen) in page.controls.items():
            texts = [controls.newlines(text) for text in sent.getlist(name)]
            if column is None:
                draft._exclude(key, was=bool(seen), now=bool(texts))
            elif texts or column in page.checkboxes:
                draft._edit(key, column, seen, texts)
        for name, key in page.reasons.items():
            draft.excluded[key] = " ".join(sent.get(name, "").split())
        return draft

    @classmethod
    def between(cls, review: Review, current: Patch, wanted: Patch, formats: Formats) -> Draft:
        """Return the draft that turns one patch into another."""
        draft = cls()
        for change in review.changes(current, wanted):
            key, column, after = change.key, change.column, change.after
            if column is None:
                draft._exclude(key, was=after is None, now=after is not None, reason=after or "")
            elif key in review.proposed:
                values = (review.row(key, current).get(column), after)
                seen, texts = (cell(review, key, column, value, formats).texts for value in values)
                draft._edit(key, column, seen, texts)
        return draft

    def _edit(self, key: str, column: str, seen: Texts, texts: Texts) -> None:
        row = {**self.cells.pop(key, {}), column: (seen, texts)}
        if row := {name: pair for name, pair in row.items() if pair[0] != pair[1]}:
            self.cells[key] = row

    def _exclude(self, key: str, *, was: bool, now: bool, reason: str = "") -> None:
        reason = self.excluded.pop(key, reason)
        self.included = [other for other in self.included if other != key] + [key] * (was and not now)
        if now and not was:
            self.excluded[key] = reason

    def sealed(self) -> str:
        """Return the value of the hidden field."""
        return forms.sealed(vars(self), _SEALED_AS)

    def __bool__(self) -> bool:
        return bool(self.cells or self.excluded or self.included)

    def drop_conflicts(self, review: Review, earlier: Patch, current: Patch, formats: Formats) -> list[str]:
        """Remove the changes to cells and rows that are no longer as the user saw them, and describe them."""
        conflicts = []
        for key, row in list(self.cells.items()):
            for column, (seen, texts) in row.items():
                if key in current.excluded and key not in earlier.excluded:
                    gone = f"{review.name(key)} is now excluded: {controls.quoted([current.excluded[key]])}."
                    conflicts.append(f"{gone} You entered {controls.quoted(texts)}, which was not kept.")
                elif key in review.proposed and column in review.table.editable:
                    now = cell(review, key, column, review.row(key, current).get(column), formats)
                    if now.texts != seen and now.texts != texts:
                        conflicts.append(controls.conflict(now.label, texts, now.texts))
                    if now.texts == seen:
                        continue
                else:
                    conflicts.append(controls.conflict(f"{visible(key)}, {column}", texts, None))
                self._edit(key, column, seen, seen)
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
        changes, errors = {key: dict(row) for key, row in current.changes.items()}, {}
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
        excluded = {key: reason for key, reason in current.excluded.items() if key not in self.included}
        return review.checked(Patch(changes, excluded | self.excluded).values())[0], errors

    def described(self) -> Iterator[str]:
        """List the changes without the table, for a user who can no longer see it."""
        for key, row in self.cells.items():
            yield from (
                f"{visible(key)}, {column}: {controls.quoted(pair[1])}" for column, pair in row.items()
            )
        yield from (f"{visible(key)} excluded{f': {why}' * bool(why)}" for key, why in self.excluded.items())
        yield from (f"{visible(key)} included again" for key in self.included)
