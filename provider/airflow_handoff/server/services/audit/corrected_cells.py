"""The corrections of an answer, cell by cell, as the audit log records them. May block on the database."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import groupby
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._schema.entries import ChangedValue
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.masking import mask_correction
from airflow_handoff.hitl.presentation.text import humanize_name, reveal_invisible
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables.correction import Correction, find_corrections
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import snapshots
from airflow_handoff.server.services.request import StoredRequest

#: Longer lists are kept as a file, because the entry must also hold the answer.
MAX_CHANGES_CHARS = 8_000


def record_changes(details: entries.Answer, request: StoredRequest, values: Mapping[str, Any]) -> None:
    """Add how submitted values differ from those that the form showed to an answer's entry. Masks secrets."""
    table = request.state.table if request.state else None
    form = request.question.form
    shown_values = get_default_values(form)
    fields = {name: value for name, value in shown_values.items() if not (table and name in PATCH_FIELDS)}
    mask_values = request.build_masker()
    cells: list[ChangedValue] = []
    for correction in find_corrections(form, fields, values, mask_values):
        cells += _split_field_correction(correction)
    old_patch = Patch.from_form_values(shown_values)
    new_patch = Patch.from_form_values({**shown_values, **values})
    if (
        table
        and old_patch != new_patch
        and (review := request_files.load_table_review(request.record, table))
    ):
        masked_patches = [
            Patch.from_form_values(mask_values(patch.to_form_values())) for patch in (old_patch, new_patch)
        ]
        for correction in review.compare_patches(old_patch, new_patch):
            cells += _split_table_correction(
                review, mask_correction(correction, mask_values), *masked_patches
            )
    serialized_cells = [cell.model_dump(mode="json", exclude_defaults=True) for cell in cells]
    text = json.dumps(serialized_cells)
    if len(text) > MAX_CHANGES_CHARS:
        details.changes_file = snapshots.to_stored_file(
            request_files.archive_file(request.record, "changes.json", text.encode())
        )
    elif serialized_cells:
        details.changes = [ChangedValue(**cell) for cell in serialized_cells]


def read_changes(entry: LogEntry[entries.Answer]) -> list[ChangedValue] | None:
    """Return the changes of an answer, or ``None`` if their file is missing."""
    if entry.details.changes_file is None:
        return entry.details.changes
    content = request_files.read_file(entry.task_key, snapshots.from_stored_file(entry.details.changes_file))
    if content is None:
        return None
    return [ChangedValue(**change) for change in entries.load_json(content)]


def list_calculated_cells(review: TableReview) -> list[ChangedValue]:
    """Return the released cells that the task has calculated from corrections."""
    if review.table.patch is None:
        return []
    return [_to_changed_value(correction) for correction in review.find_calculated_cells()]


def is_correction(details: entries.Answer) -> bool:
    """Return whether an answer has changed a form value."""
    if details.recovery is not None:
        return details.recovery.is_correction
    # Entries without a recovery record show a correction only if audit_snapshots was on.
    return bool(details.changed or details.changes or details.changes_file)


def read_corrections(entry: LogEntry[entries.Answer]) -> Iterator[Correction]:
    """Read the corrections of an answer back from their cells."""
    changes = read_changes(entry) or ()
    groups = groupby(changes, lambda cell: (cell.action, cell.field, cell.row, cell.row_label))
    for (action, field, row, row_label), group in groups:
        cells = list(group)
        label = _build_row_label(field, row, row_label)
        row_correction = Correction("changed", field, row, by=entry.owner, label=label, row_label=row_label)
        column_types = {}
        for cell in cells:
            schema = {"type": "string", "format": cell.format} if cell.format else {}
            column_types[cell.column or ""] = resolve_schema_type(schema)
        row_type = Record({}, members=column_types)
        match action:
            case "excluded":
                yield replace(row_correction, action="excluded", after=cells[0].reason)
            case "restored":
                yield replace(row_correction, action="restored", before=cells[0].reason)
            case "added":
                yield replace(
                    row_correction,
                    action="added",
                    after={cell.column: cell.after for cell in cells},
                    kind=row_type,
                )
            case "removed":
                yield replace(
                    row_correction,
                    action="removed",
                    before={cell.column: cell.before for cell in cells},
                    kind=row_type,
                )
            case _:
                for cell in cells:
                    cell_label = f"{label}, {humanize_name(cell.column)}" if cell.column else label
                    yield replace(
                        row_correction,
                        column=cell.column,
                        before=cell.before,
                        after=cell.after,
                        label=cell_label,
                        kind=column_types[cell.column or ""],
                        is_cell=True,
                    )


def _build_row_label(field: str, row: int | str | None, row_label: str | None) -> str:
    if isinstance(row, str):
        return reveal_invisible(row)
    if not row:
        return humanize_name(field)
    row_name = row_label or f"row {row}"
    return f"{humanize_name(field)}, {row_name}"


def _to_changed_value(correction: Correction) -> ChangedValue:
    return ChangedValue(
        action=correction.action,
        field=correction.field,
        row=correction.row,
        row_label=correction.row_label,
        column=correction.column,
        before=correction.before,
        after=correction.after,
        format=correction.kind.schema.get("format"),
    )


def _split_field_correction(correction: Correction) -> Iterator[ChangedValue]:
    """Yield one cell, or one for each column of an added or removed row."""
    if correction.action == "changed" or correction.column or not isinstance(correction.kind, Record):
        yield _to_changed_value(replace(correction, action="changed"))
        return
    before = correction.before or {}
    after = correction.after or {}
    for name in correction.kind.list_keys(before or after):
        column_type = correction.kind.get_member_type(name)
        yield _to_changed_value(
            replace(correction, column=name, before=before.get(name), after=after.get(name), kind=column_type)
        )


def _split_table_correction(
    review: TableReview, correction: Correction, old_patch: Patch, new_patch: Patch
) -> list[ChangedValue]:
    """Return a corrected cell, or the effect of an exclusion on each cell of the released rows."""
    if correction.column is not None:
        return [_to_changed_value(correction)]
    key = correction.key
    row_if_included: Mapping[str, Any] = {}
    if key in review.proposed:
        patch = new_patch if key in new_patch.excluded else old_patch
        row_if_included = review.get_patched_row(key, patch)
    row_if_excluded = (review.before or {}).get(key, {})
    old_row = row_if_excluded if key in old_patch.excluded else row_if_included
    new_row = row_if_excluded if key in new_patch.excluded else row_if_included
    cells = [
        _to_changed_value(
            replace(
                correction, column=name, before=old_row.get(name), after=new_row.get(name), kind=column_type
            )
        )
        for name, column_type in review.columns.items()
        if old_row.get(name) != new_row.get(name)
    ]
    if not cells:
        cells = [_to_changed_value(replace(correction, before=None, after=None))]
    for cell in cells:
        cell.reason = correction.reason
    return cells
