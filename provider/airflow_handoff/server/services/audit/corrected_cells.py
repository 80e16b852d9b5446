"""The corrections of an answer, cell by cell, as the audit log records them. May block on the database."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from itertools import groupby
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._schema.entries import ChangedValue
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff.hitl.fields import FieldType, display, type_of
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.presentation.text import titled, visible
from airflow_handoff.hitl.question import PATCH_FIELDS
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.correction import Correction, between
from airflow_handoff.hitl.tables.review import Patch, Review
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import masking, snapshots
from airflow_handoff.server.services.request import OpenRequest

#: Longer lists are kept as a file, because the entry must also hold the answer.
MAX_CHARS = 8_000


def add_to(details: entries.Answer, request: OpenRequest, values: Mapping[str, Any]) -> None:
    """Add how submitted values differ from those that the form showed to an answer's entry. Masks secrets."""
    table = request.state.table if request.state else None
    form = request.question.form
    shown = display.defaults(form)
    fields = {name: value for name, value in shown.items() if not (table and name in PATCH_FIELDS)}
    result = request.state.result if request.state else None
    found = [
        cell for one in between(form, fields, values, masking.for_result(result)) for cell in _of_field(one)
    ]
    old = Patch.of(shown)
    new = Patch.of({**shown, **values})
    if table and old != new and (review := request_files.read_table(request.record, table)):
        for one in review.changes(old, new):
            found += _masked(_of_table(review, one, old, new), table, result.not_secret if result else ())
    listed = [one.model_dump(mode="json", exclude_defaults=True) for one in found]
    if len(text := json.dumps(listed)) > MAX_CHARS:
        details.changes_file = snapshots.stored_file(
            request_files.keep(request.record, "changes.json", text.encode())
        )
    elif listed:
        details.changes = [ChangedValue(**one) for one in listed]


def recorded(line: LogEntry[entries.Answer]) -> list[ChangedValue] | None:
    """Return the changes of an answer, or ``None`` if their file is missing."""
    if line.details.changes_file is None:
        return line.details.changes
    content = request_files.read(line.task_key, snapshots.as_file(line.details.changes_file))
    return None if content is None else [ChangedValue(**change) for change in entries.load_json(content)]


def list_calculated(review: Review) -> list[ChangedValue]:
    """Return the released cells that the task has calculated from corrections."""
    if review.table.patch is None:
        return []
    return [_cell(correction) for correction in review.calculated()]


def corrections(line: LogEntry[entries.Answer]) -> Iterator[Correction]:
    """Read the corrections of an answer back from their cells."""
    for (action, field, row, row_label), group in groupby(
        recorded(line) or (), lambda one: (one.action, one.field, one.row, one.row_label)
    ):
        cells = list(group)
        label = _label(field, row, row_label)
        whole = Correction("changed", field, row, by=line.who, label=label, row_label=row_label)
        kinds = {one.column or "": _type_of(one) for one in cells}
        record = Record({}, members=kinds)
        match action:
            case "excluded":
                yield replace(whole, action="excluded", after=cells[0].reason)
            case "restored":
                yield replace(whole, action="restored", before=cells[0].reason)
            case "added":
                yield replace(
                    whole, action="added", after={one.column: one.after for one in cells}, kind=record
                )
            case "removed":
                yield replace(
                    whole, action="removed", before={one.column: one.before for one in cells}, kind=record
                )
            case _:
                for one in cells:
                    yield replace(
                        whole,
                        column=one.column,
                        before=one.before,
                        after=one.after,
                        label=f"{label}, {titled(one.column)}" if one.column else label,
                        kind=kinds[one.column or ""],
                        is_cell=True,
                    )


def _label(field: str, row: int | str | None, row_label: str | None) -> str:
    if isinstance(row, str):
        return visible(row)
    return f"{titled(field)}, {row_label or f'row {row}'}" if row else titled(field)


def _type_of(cell: ChangedValue) -> FieldType:
    return type_of({"type": "string", "format": cell.format} if cell.format else {})


def _cell(one: Correction) -> ChangedValue:
    return ChangedValue(
        action=one.action,
        field=one.field,
        row=one.row,
        row_label=one.row_label,
        column=one.column,
        before=one.before,
        after=one.after,
        format=one.kind.schema.get("format"),
    )


def _masked(cells: list[ChangedValue], table: ShownTable, not_secret: Collection[str]) -> list[ChangedValue]:
    """Mask what approvers have entered for one correction. The task has masked the other values."""
    reason = masking.masked({"reason": cells[0].reason})["reason"]
    for cell in cells:
        cell.reason = reason
        if cell.column is not None and cell.column in table.editable:
            cell.before = masking.masked_cell(cell.column, cell.before, not_secret)
            cell.after = masking.masked_cell(cell.column, cell.after, not_secret)
    return cells


def _of_field(one: Correction) -> Iterator[ChangedValue]:
    """Yield one cell, or one for each column of an added or removed row."""
    if one.action == "changed" or one.column or not isinstance(one.kind, Record):
        yield _cell(replace(one, action="changed"))
        return
    before = one.before or {}
    after = one.after or {}
    for name in one.kind.names(before or after):
        kind = one.kind.member(name)
        yield _cell(replace(one, column=name, before=before.get(name), after=after.get(name), kind=kind))


def _of_table(review: Review, one: Correction, old: Patch, new: Patch) -> list[ChangedValue]:
    """Return a corrected cell, or the effect of an exclusion on each cell of the released rows."""
    if one.column is not None:
        return [_cell(one)]
    key = one.key
    included = review.row(key, new if key in new.excluded else old) if key in review.proposed else {}
    excluded = (review.before or {}).get(key, {})
    was = excluded if key in old.excluded else included
    now = excluded if key in new.excluded else included
    cells = [
        _cell(replace(one, column=name, before=was.get(name), after=now.get(name), kind=kind))
        for name, kind in review.columns.items()
        if was.get(name) != now.get(name)
    ] or [_cell(replace(one, before=None, after=None))]
    for cell in cells:
        cell.reason = one.reason
    return cells
