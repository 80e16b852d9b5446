"""A table under review, and the patch with which approvers correct and exclude its rows.

A patch is the value of two form fields. It is cumulative, and relative to the proposed rows.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from airflow_handoff._utils.text import shorten_text
from airflow_handoff.compat.masking import CHANGED_SUFFIX, MASK
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import CANONICAL, FieldType, Formats, rendering, resolve_schema_type
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.columns import fit_to_column
from airflow_handoff.hitl.fields.temporal import Date, DateTime
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.question import REJECT, Answer, FormField
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.correction import Action, Correction
from airflow_handoff.hitl.validation import MAX_REASONS, Refused
from airflow_handoff.hitl.values import find_input_errors

CHANGES, EXCLUDED = PATCH_FIELDS
MAX_REASON_CHARS = 500
#: Joins the values of several key columns. The task checks that the resulting keys are unique.
KEY_SEPARATOR = " / "
_KEPT_MASK_ERROR = (
    f"{MASK} hides a secret here, and the next task would get the asterisks instead. Enter the complete "
    "value, or restore the proposed one"
)
Row = Mapping[str, Any]
Difference = Literal["changed", "added", "removed"]


@dataclass(frozen=True)
class Patch:
    """The new value of each corrected cell, and the reason for each exclusion. Both are by row key."""

    changes: Mapping[str, Row] = field(default_factory=dict)
    excluded: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def from_form_values(cls, values: Mapping[str, Any]) -> Patch:
        """Read the patch in form values, ignoring parts that have the wrong shape."""
        changes = values.get(CHANGES)
        if not isinstance(changes, Mapping):
            changes = {}
        excluded = values.get(EXCLUDED)
        if not isinstance(excluded, Mapping):
            excluded = {}
        return cls({key: cells for key, cells in changes.items() if isinstance(cells, Mapping)}, excluded)

    def to_form_values(self, form: Collection[str] = PATCH_FIELDS) -> dict[str, Any]:
        """Return the values of those fields that *form* has."""
        values = {CHANGES: dict(self.changes), EXCLUDED: dict(self.excluded)}
        return {name: value for name, value in values.items() if name in form}

    def drop_excluded_corrections(self) -> Patch:
        """Return it without the corrections of excluded rows, which apply only after an inclusion."""
        changes = {key: cells for key, cells in self.changes.items() if key not in self.excluded}
        return Patch(changes, self.excluded)


def index_rows(rows: Sequence[Row], columns: Sequence[str]) -> dict[str, Row]:
    """Return rows by their key as text. Without key columns, rows are numbered."""
    if not columns:
        return {str(number): row for number, row in enumerate(rows, 1)}
    if len(columns) == 1:
        return {to_text(row[columns[0]]): row for row in rows}
    return {format_row_key([row[name] for name in columns]): row for row in rows}


def format_row_key(values: Sequence[Any]) -> str:
    """Return the text that identifies a row in a patch, from the JSON values of its key columns."""
    return KEY_SEPARATOR.join(map(to_text, values))


def _find_most_similar(row: Row, candidates: Mapping[str, Row]) -> str:
    """Return the key of the first candidate that shares the most cells with *row*."""
    return max(candidates, key=lambda key: sum(cell in row.items() for cell in candidates[key].items()))


@dataclass(frozen=True)
class TableReview:
    """A table with its rows as JSON values, by key.

    :param released: The rows as the task has calculated them for *patch*.
    """

    table: ShownTable
    proposed: Mapping[str, Row]
    before: Mapping[str, Row] | None
    released: Mapping[str, Row]
    patch: Patch

    @classmethod
    def load(cls, table: ShownTable, read_file: Callable[[File], bytes | None]) -> TableReview | None:
        """Parse a table's files. Return ``None`` if one is missing."""
        file_by_hash = {file.sha256: file for file in table.files}
        content_by_hash = {
            sha256: json.loads(read_file(file) or "null") for sha256, file in file_by_hash.items()
        }
        if None in content_by_hash.values():
            return None
        proposed = index_rows(content_by_hash[table.proposed.sha256], table.key_columns)
        released = proposed
        if table.released.sha256 != table.proposed.sha256:
            released = index_rows(content_by_hash[table.released.sha256], table.key_columns)
        before = None
        if table.before:
            before = index_rows(content_by_hash[table.before.sha256], table.key_columns)
        patch = Patch()
        if table.patch:
            patch = Patch.from_form_values(content_by_hash[table.patch.sha256])
        return cls(table, proposed, before, released, patch)

    @functools.cached_property
    def columns(self) -> dict[str, FieldType]:
        """The type of each column, in order."""
        rows = self.proposed.values()
        schemas = json.loads(self.table.columns)
        return {
            name: fit_to_column(resolve_schema_type(schema), name, rows) for name, schema in schemas.items()
        }

    @functools.cached_property
    def labels(self) -> dict[str, str]:
        """The heading of each column."""
        return rendering.build_labels(self.columns)

    @functools.cached_property
    def keys(self) -> list[str]:
        """The keys of the proposed rows, followed by those of the removed rows."""
        return list({**self.proposed, **(self.before or {})})

    def get_patched_row(self, key: str, patch: Patch) -> Row:
        """Return a row with the corrections in *patch*, even if it is excluded or removed."""
        if key not in self.proposed:
            return (self.before or {})[key]
        cells = patch.changes.get(key)
        is_calculated = (
            _are_stored_cells(cells, self.patch.changes.get(key)) and key not in self.patch.excluded
        )
        if is_calculated and key in self.released:
            return self.released[key]
        return {**self.proposed[key], **(cells or {})}

    def get_shown_row(self, key: str, patch: Patch) -> Row:
        """Like :meth:`get_patched_row`, but an excluded row is passed on without its corrections."""
        if key in patch.excluded and key in self.proposed:
            return self.proposed[key]
        return self.get_patched_row(key, patch)

    def find_masked_corrections(self, patch: Patch) -> dict[str, Row]:
        """Return the cells of the request's *patch* that the task has masked in the released rows."""
        masked: dict[str, Row] = {}
        for key, cells in patch.changes.items():
            stored_cells = self.patch.changes.get(key, {})
            is_released = key in self.released and key not in self.patch.excluded
            if is_released and cells != stored_cells and _are_stored_cells(cells, stored_cells):
                masked[key] = {name: cell for name, cell in cells.items() if cell != stored_cells[name]}
        return masked

    def classify_difference(self, key: str) -> Difference | None:
        """Return how a proposed row differs from ``before``."""
        if self.before is None:
            return None
        old = self.before.get(key)
        new = self.proposed.get(key)
        if old is None:
            return "added"
        if new is None:
            return "removed"
        is_same = old == new or all(
            column_type.are_equal(old.get(name), new.get(name)) for name, column_type in self.columns.items()
        )
        return None if is_same else "changed"

    def can_exclude(self, key: str) -> bool:
        """Return whether a row can be excluded. With ``before``, only a difference can."""
        exists = key in self.proposed or key in (self.before or ())
        return (
            self.table.allow_exclude
            and exists
            and (self.before is None or bool(self.classify_difference(key)))
        )

    def list_released_keys(self, patch: Patch) -> list[str]:
        """Return the rows that *patch* releases. An excluded row keeps its state in ``before``."""
        before = self.before or {}
        return [key for key in self.keys if key in (before if key in patch.excluded else self.proposed)]

    def list_cell_errors(self, key: str, column: str, value: Any, formats: Formats = CANONICAL) -> list[str]:
        """Return why a cell cannot have this value."""
        proposed = self.proposed[key].get(column)
        is_masked = MASK in to_text(proposed) and self.table.get_masked_cells().has_cell(key, column)
        if is_masked and value != proposed and MASK in to_text(value):
            return [_KEPT_MASK_ERROR]
        cell = FormField(column, dict(self.columns[column].schema), has_default=True, value=proposed)
        return [message for _, message in find_input_errors(cell, value, formats)]

    def validate_patch(self, values: Mapping[str, Any]) -> tuple[Patch, list[str]]:
        """Return the patch in form values without the cells that equal the proposal, and its errors."""
        errors: list[str] = []
        submitted = Patch.from_form_values(values)
        changes = dict[str, dict[str, Any]]()
        if isinstance(values.get(CHANGES), Mapping) and len(values[CHANGES]) != len(submitted.changes):
            errors.append(f'"{CHANGES}" must have an object of new values for each row key.')
        for key, cells in submitted.changes.items():
            for column, value in cells.items():
                if problem := self._find_cell_problem(key, column, value):
                    errors.append(f"row {shorten_text(key, limit=100)!r}: {problem}.")
                    continue
                column_type = replace(self.columns[column], sample=self.proposed[key].get(column))
                if not column_type.are_equal(column_type.sample, value):
                    new_value = None if value is None else column_type.normalize(value)
                    changes.setdefault(key, {})[column] = new_value
        for key, reason in submitted.excluded.items():
            if problem := self._find_exclusion_problem(key, reason):
                errors.append(f"row {shorten_text(key, limit=100)!r}: {problem}.")
        excluded = {key: str(reason).strip() for key, reason in submitted.excluded.items()}
        return Patch(changes, excluded), list(dict.fromkeys(errors))

    def normalize_answer(self, form: Mapping[str, FormField], answer: Answer) -> Answer | Refused:
        """Validate the patch of an approval, and drop the cells that equal the proposal."""
        if REJECT in answer.chosen_options:
            return answer
        values = get_default_values(form) | answer.params_input
        patch, errors = self.validate_patch(values)
        if errors:
            return Refused(tuple(errors[:MAX_REASONS]))
        # A value of another type is left for the form's validation to report.
        patch_values = patch.to_form_values([name for name in form if isinstance(values.get(name), dict)])
        return answer.model_copy(update={"params_input": answer.params_input | patch_values})

    def _find_cell_problem(self, key: str, column: str, value: Any) -> str | None:
        if key not in self.proposed:
            return "there is no such row"
        if column not in self.table.editable:
            editable = ", ".join(map(repr, self.table.editable)) or "none"
            return (
                f"column {shorten_text(column, limit=100)!r} cannot be changed (editable columns: {editable})"
            )
        if isinstance(value, Mapping | list | tuple):
            return f"column {column!r} must have a single value"
        errors = self.list_cell_errors(key, column, value)
        return next((f"column {column!r}: {message}" for message in errors), None)

    def _find_exclusion_problem(self, key: str, reason: object) -> str | None:
        if not self.table.allow_exclude:
            return "this request does not allow excluding rows"
        if key not in self.proposed and key not in (self.before or ()):
            return "there is no such row"
        if self.before is not None and self.classify_difference(key) is None:
            return "it is unchanged, so there is nothing to exclude"
        if not isinstance(reason, str) or not reason.strip():
            return "a reason for excluding it is required"
        if len(reason) > MAX_REASON_CHARS:
            return f"the reason must have at most {MAX_REASON_CHARS} characters"
        return None

    def compare_patches(self, old: Patch, new: Patch) -> Iterator[Correction]:
        """Yield what has changed between two patches, in the order of the table."""
        touched = {*old.changes, *new.changes, *old.excluded, *new.excluded}
        for key in self.keys:
            if key not in touched:
                continue
            proposed_row = self.proposed.get(key, {})
            old_row = {**proposed_row, **old.changes.get(key, {})}
            new_row = {**proposed_row, **new.changes.get(key, {})}
            for column in self.table.editable:
                if not self.columns[column].are_equal(old_row.get(column), new_row.get(column)):
                    yield self._build_correction(
                        "changed", key, column, old_row.get(column), new_row.get(column)
                    )
            if old.excluded.get(key) != new.excluded.get(key):
                action: Action = "excluded" if key in new.excluded else "restored"
                yield self._build_correction(action, key, None, old.excluded.get(key), new.excluded.get(key))

    def compare_outcomes(self, old: Patch, new: Patch) -> Iterator[Correction]:
        """Like :meth:`compare_patches`, but only with what reaches the next task."""
        changes = self.compare_patches(old.drop_excluded_corrections(), new)
        return (change for change in changes if change.column is None or change.key not in new.excluded)

    def find_calculated_cells(self) -> Iterator[Correction]:
        """Yield the released cells that differ from the proposal with the patch. The model has set them."""
        before = self.before or {}
        for key, row in self._match_released_rows().items():
            if key in self.patch.excluded:
                expected = before[key]
            else:
                expected = {**self.proposed[key], **self.patch.changes.get(key, {})}
            if row == expected:
                continue
            for column, column_type in self.columns.items():
                # The patch has what an approver entered, which may be masked in the released row.
                is_masked = MASK in to_text(row.get(column))
                if not is_masked and not column_type.are_equal(expected.get(column), row.get(column)):
                    yield self._build_correction(
                        "calculated", key, column, expected.get(column), row.get(column)
                    )

    def _match_released_rows(self) -> dict[str, Row]:
        """Return the released rows under the keys of the patch. A model can sort rows, and calculate keys."""
        keys = self.list_released_keys(self.patch)
        remaining = dict(self.released)
        is_key_calculated = any(
            column_type.schema.get("readOnly")
            for name, column_type in self.columns.items()
            if name in self.table.key_columns
        )
        matched = {}
        for key in keys:
            if key in remaining and not (is_key_calculated and key in self.patch.changes):
                matched[key] = remaining.pop(key)
        for key in keys:
            if key not in matched and remaining:
                expected = {**self.proposed.get(key, {}), **self.patch.changes.get(key, {})}
                matched[key] = remaining.pop(_find_most_similar(expected, remaining))
        return matched

    def _build_correction(
        self, action: Action, key: str, column: str | None, before: Any, after: Any
    ) -> Correction:
        correction = Correction(
            action,
            field=self.table.field or "result",
            row=key if self.table.key else int(key),
            before=before,
            after=after,
            label=self.format_row_label(key),
            is_cell=True,
            path=(key,),
        )
        if column is None:
            return correction
        label = f"{correction.label}, {self.labels[column]}"
        return replace(correction, column=column, label=label, kind=self.columns[column])

    def format_cell(self, column: str, value: Any, formats: Formats) -> str:
        """Format a cell for reading."""
        return rendering.format_cell(self.columns[column], value, formats)

    def format_row_label(self, key: str) -> str:
        """Return how messages refer to a row."""
        return reveal_invisible(key) if self.table.key else f"Row {key}"

    def format_row_name(self, key: str, formats: Formats) -> str:
        """Return how a page refers to a row: by all its key columns, as their cells show them."""
        names = self.table.key_columns
        if row := self.proposed.get(key) or (self.before or {}).get(key):
            texts = [self.format_cell(name, row[name], formats) for name in names]
            return KEY_SEPARATOR.join(texts) or self.format_row_label(key)
        # The row is from an earlier draft, and its key has dates in ISO 8601.
        parts = key.split(KEY_SEPARATOR)
        if len(parts) != len(names) or not self.columns.keys() >= set(names):
            return self.format_row_label(key)
        return KEY_SEPARATOR.join(
            self.format_cell(name, part, formats)
            if isinstance(self.columns[name], Date | DateTime)
            else reveal_invisible(part)
            for name, part in zip(names, parts, strict=True)
        )


def _are_stored_cells(cells: Row | None, stored_cells: Row | None) -> bool:
    """Compare the corrections of a row with those in the file of its patch, which has secrets masked."""
    if not cells or not stored_cells or cells.keys() != stored_cells.keys():
        return cells == stored_cells
    return all(
        cells[name] == cell or str(cell).endswith(CHANGED_SUFFIX) for name, cell in stored_cells.items()
    )
