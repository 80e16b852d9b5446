"""The corrections of an answer, cell by cell, as the audit log records them. May block on the database."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import groupby
from typing import Any

from airflow_handoff._store import entries
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields import Formats, display, field_type, tables, type_of
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.question import COMMENT, PATCH_FIELDS
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.hitl.text import titled, visible
from airflow_handoff.server.services import files, snapshots
from airflow_handoff.server.services.request import OpenRequest

#: Longer lists are kept as a file, because the entry must also hold the answer.
MAX_CHARS = 8_000


def add_to(details: entries.Answer, request: OpenRequest, values: Mapping[str, Any]) -> None:
    """Add how submitted values differ from those that the form showed to an answer's entry. Masks secrets."""
    form, table = request.question.form, request.state.table if request.state else None
    shown, found = display.defaults(form), list[entries.ChangedValue]()
    for name in (name for name in shown if name != COMMENT and not (table and name in PATCH_FIELDS)):
        kind = field_type(form[name])
        if name in values and not kind.same(shown[name], values[name]):
            old, new = (_masked(name, side[name]) for side in (shown, values))
            cells = [
                cell for one in display.differences(kind, old, new, (name,), (name,)) for cell in _cells(one)
            ]
            found += cells or [entries.ChangedValue(field=name, before="***", after="***")]
    old, new = Patch.of(shown), Patch.of({**shown, **values})
    if table and old != new and (review := files.read_table(request.record, table)):
        found += _of_table(review, old, new)
    listed = [one.model_dump(mode="json", exclude_defaults=True) for one in found]
    if len(text := json.dumps(listed)) > MAX_CHARS:
        details.changes_file = snapshots.stored_file(
            files.keep(request.record, "changes.json", text.encode())
        )
    elif listed:
        details.changes = [entries.ChangedValue(**one) for one in listed]


def recorded(line: LogEntry[entries.Answer]) -> list[entries.ChangedValue] | None:
    """Return the changes of an answer, or ``None`` if their file is missing."""
    if line.details.changes_file is None:
        return line.details.changes
    content = files.read(line.task_key, snapshots.as_file(line.details.changes_file))
    return None if content is None else [entries.ChangedValue(**one) for one in json.loads(content)]


def shown(line: LogEntry[entries.Answer], formats: Formats) -> Iterator[display.Change]:
    """Format the changes of an answer, with one line for each change to a whole row."""
    for (action, field, row, name), cells in groupby(
        recorded(line) or (), lambda one: (one.action, one.field, one.row, one.row_label)
    ):
        label = (
            visible(row) if isinstance(row, str) else titled(field) + f", {name or f'row {row}'}" * bool(row)
        )
        if action != "changed":
            reason = next(cells).reason
            yield display.Change(label, "", f"{action}: {visible(reason)}" if reason else action)
            continue
        for one in cells:
            kind = type_of({"type": "string", "format": one.format} if one.format else {})
            old, new = (tables.cell_text(kind, value, formats) for value in (one.before, one.after))
            yield display.Change(f"{label}, {titled(one.column)}" if one.column else label, old, new)


def _masked(name: str, value: Any) -> Any:
    return secrets.redacted_on_server({name: value})[name]


def _of_table(review: Review, old: Patch, new: Patch) -> Iterator[entries.ChangedValue]:
    """Yield each corrected cell, and the effect of each exclusion on the released rows."""
    for key, column, before, after in review.changes(old, new):
        place: dict[str, Any] = {
            "field": review.table.field or "result",
            "row": key if review.table.key else int(key),
        }
        sides: dict[Any, tuple[Any, Any]] = {column: (before, after)}
        if column is None:
            place |= {"action": "excluded" if after else "restored", "reason": _masked("reason", after)}
            included = review.row(key, new if after else old) if key in review.proposed else {}
            excluded = (review.before or {}).get(key, {})
            was, now = excluded if before else included, excluded if after else included
            pairs = {name: (was.get(name), now.get(name)) for name in review.columns}
            sides = {name: pair for name, pair in pairs.items() if pair[0] != pair[1]} or {None: (None, None)}
        for name, pair in sides.items():
            text_format = review.columns[name].schema.get("format") if name else None
            was, now = (_masked(name or "", value) for value in pair)
            yield entries.ChangedValue(**place, column=name, before=was, after=now, format=text_format)


def _cells(difference: display.Difference) -> Iterator[entries.ChangedValue]:
    """Yield one change, or one for each column of an added or removed row."""
    path, labels, kind, old, new, *_ = difference
    at = next((index for index, part in enumerate(path) if isinstance(part, int)), len(path))
    field, column = (".".join(map(str, parts)) for parts in (path[:at], path[at + 1 :]))
    place: dict[str, Any] = {
        "field": field,
        **({"row": path[at], "row_label": labels[at]} if path[at:] else {}),
    }
    if at + 1 != len(path) or not isinstance(kind, Record):
        text_format = kind.schema.get("format")
        yield entries.ChangedValue(**place, column=column or None, before=old, after=new, format=text_format)
        return
    action, side = ("added", "after") if old is None else ("removed", "before")
    for name in kind.names(row := old or new or {}):
        text_format = kind.member(name).schema.get("format")
        yield entries.ChangedValue(
            **place, action=action, column=name, format=text_format, **{side: row[name]}
        )
