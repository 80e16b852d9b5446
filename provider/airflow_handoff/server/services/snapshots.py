"""The copy of a question, with its values and its result, in an audit log entry."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff._store import dags
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.compat import secrets
from airflow_handoff.hitl import callback
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import type_of
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import COMMENT, PATCH_FIELDS, FormField, Question, field_name
from airflow_handoff.hitl.result import by_field
from airflow_handoff.hitl.state import ShownResult, ShownTable
from airflow_handoff.hitl.values import shortened
from airflow_handoff.server.models import AuditTable
from airflow_handoff.server.services import files

#: The size limits of the subject, of the body, and of the values as JSON.
MAX_SUBJECT_CHARS, MAX_BODY_CHARS, MAX_VALUES_CHARS = 500, 4_000, 16_000
#: The size up to which cells are added for searching. The whole entry must fit MySQL's ``TEXT`` column.
_MAX_SNAPSHOT_BYTES = 45_000


def of(
    record: RequestRecord,
    question: Question,
    values: Mapping[str, Any],
    result: ShownResult | None,
    attachments: Sequence[File] = (),
) -> dict[str, Any]:
    """Return a snapshot with secrets masked. Values that are too large for it are kept as a file.

    :param values: The submitted form values.
    """
    fields = {name: field for name, field in question.form.items() if name != COMMENT}
    form = {name: values.get(name, field.value) for name, field in fields.items()}
    if not values and callback.RECEIVED in question.options and _is_callback(record):
        form = {}  # The defaults are not what was sent.
    about_result: dict[str, Any] = {}
    types = {name: field.schema for name, field in fields.items()}
    if result is not None:
        released, types = by_field(
            result, {name: form[name] for name in form if form[name] != fields[name].value}
        )
        editing = {field_name(key) for key in result.edited if key in released}
        editing |= set(PATCH_FIELDS if result.table else ())
        # A field of the request's own form must not replace a value of the result.
        own = {f"form.{name}" if name in released else name: name for name in form if name not in editing}
        form = released | {key: form[name] for key, name in own.items()}
        types |= {key: fields[name].schema for key, name in own.items()}
        about_result = {"types": types, "body_is_result": not result.is_private}
    shown = secrets.redacted_on_server(
        {"subject": question.subject, "body": _audited_body(record, question), "values": form}
    )
    snapshot = {
        "subject": shortened(shown["subject"], MAX_SUBJECT_CHARS),
        "body": shortened(shown["body"], MAX_BODY_CHARS),
        "values": _fitted(shown["values"]),
        **of_files(result.table if result else None, attachments),
    }
    if result is not None and result.value is None:
        return {**snapshot, "truncated": True}
    if isinstance(snapshot["values"], str):
        content = json.dumps({"values": shown["values"], "types": types}).encode()
        snapshot["file"] = files.keep(record, "values.json", content).model_dump()
        # Earlier releases ignore the file, and must still see that the entry is not complete.
        snapshot |= {"values": _fitted(_counted(shown["values"])), "truncated": True}
        about_result.pop("types", None)
    snapshot |= about_result
    return {**snapshot, "truncated": True} if _lacks_body(snapshot) else snapshot


def of_files(table: ShownTable | None, attachments: Sequence[File]) -> dict[str, Any]:
    """Return the part of a snapshot that lists a request's files."""
    found: dict[str, Any] = {"attachments": [one.model_dump() for one in attachments]} if attachments else {}
    unlisted = {"preview", "preview_rows", "changes"}
    return found | ({"table": table.model_dump(mode="json", exclude=unlisted)} if table else {})


def _fitted(values: Mapping[str, Any]) -> Any:
    text = json.dumps(values, ensure_ascii=False)
    return values if len(text) <= MAX_VALUES_CHARS else shortened(text, MAX_VALUES_CHARS)


def _counted(value: Any) -> Any:
    """Replace each list of rows with their number."""
    if isinstance(value, Mapping):
        return {name: _counted(one) for name, one in value.items()}
    return f"{len(value):,} rows" if _is_rows(value) else value


def _is_rows(value: Any) -> bool:
    return bool(value) and isinstance(value, list) and all(isinstance(row, dict) for row in value)


def _lacks_body(snapshot: Mapping[str, Any]) -> bool:
    return len(description(snapshot)) > MAX_BODY_CHARS


def searchable(record: RequestRecord, snapshot: Mapping[str, Any]) -> dict[str, Any]:
    """Add the first values of the rows that only a file has, column by column, for the history's search."""
    if not snapshot.keys() & {"file", "table"}:
        return dict(snapshot)
    key, cells = (snapshot.get("table") or {}).get("key"), list[Any]()
    for table in released(record, snapshot) or ():
        columns = sorted(table.columns, key=lambda name: name != key)
        cells += (row[name] for name in columns for row in table.rows if row.get(name) is not None)
    text = json.dumps(" ".join(dict.fromkeys(map(str, cells))))
    room = max(0, _MAX_SNAPSHOT_BYTES - len(json.dumps(snapshot)))
    return {
        **snapshot,
        "cells": json.loads(text if len(text) <= room else f'"{text[1:room].rpartition(" ")[0]}"'),
    }


def in_entry(facts: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return an entry's snapshot. For a callback, its values are what the audit log has of the request."""
    if (snapshot := facts.get("question")) is None:
        return None
    snapshot = {name: value for name, value in snapshot.items() if name != "cells"}
    if "body_sha256" not in facts:
        return snapshot
    received = {"status": facts.get("status"), "payload_recorded": False, "body_sha256": facts["body_sha256"]}
    return {**snapshot, "values": received}


def is_truncated(snapshot: Mapping[str, Any]) -> bool:
    """Return whether part of a request is in neither its snapshot nor a file."""
    return _lacks_body(snapshot) if "file" in snapshot else bool(snapshot.get("truncated"))


def complete(source: RequestRecord | TaskKey, snapshot: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a snapshot with the values that it keeps in a file, if that is still stored."""
    if "file" not in snapshot or (content := files.read(source, File(**snapshot["file"]))) is None:
        return snapshot
    return {**snapshot, **json.loads(content), "truncated": is_truncated(snapshot)}


def row_files(snapshot: Mapping[str, Any]) -> dict[str, File]:
    """Return the ``proposed``, ``before`` and ``released`` files of a snapshot's table."""
    table = snapshot.get("table") or {}
    return {name: File(**table[name]) for name in ("proposed", "before", "released") if table.get(name)}


def files_in(snapshot: Mapping[str, Any], *, is_released: bool = True) -> list[File]:
    """List the files of a snapshot.

    :param is_released: Whether to include the corrected rows and their patch.
    """
    rows = [file for name, file in row_files(snapshot).items() if is_released or name != "released"]
    others = ((snapshot.get("table") or {}).get("patch") if is_released else None, snapshot.get("file"))
    return [
        *(File(**one) for one in snapshot.get("attachments", ())),
        *rows,
        *(File(**one) for one in others if one),
    ]


def released(source: RequestRecord | TaskKey, snapshot: Mapping[str, Any]) -> list[AuditTable] | None:
    """Return every list of rows in a snapshot and its files, or ``None`` if a file is missing."""
    whole = complete(source, snapshot)
    if "file" in snapshot and whole is snapshot:
        return None
    if not (file := row_files(snapshot).get("released")):
        return tables_in(whole)
    content = files.read(source, file)
    return None if content is None else [as_table(snapshot["table"], json.loads(content)), *tables_in(whole)]


def as_table(table: Mapping[str, Any], rows: list[dict[str, Any]]) -> AuditTable:
    """Combine a snapshot's table with the content of one of its files."""
    columns = {name: type_of(one).schema.get("format") for name, one in json.loads(table["columns"]).items()}
    return AuditTable(field=table["field"] or "result", columns=columns, rows=rows)


def tables_in(snapshot: Mapping[str, Any]) -> list[AuditTable]:
    """Return every list of rows in the values of a snapshot."""

    def find(value: Any, schema: Mapping[str, Any], *path: str) -> Iterator[AuditTable]:
        if isinstance(value, Mapping):
            for name, item in value.items():
                member = schema.get("properties", {}).get(name)
                yield from find(item, member if isinstance(member, Mapping) else {}, *path, name)
        elif _is_rows(value):
            row = kind.item if isinstance(kind := type_of(schema), ListOf) else None
            record = row if isinstance(row, Record) else Record({}, members={})
            columns = {name: record.member(name).schema.get("format") for name in record.names(*value)}
            yield AuditTable(field=".".join(path), columns=columns, rows=value)

    return list(find(snapshot.get("values"), {"properties": snapshot.get("types") or {}}))


def description(snapshot: Mapping[str, Any]) -> str:
    """Return a snapshot's body, unless the values repeat it."""
    return "" if snapshot.get("body_is_result") else snapshot.get("body") or ""


def values_as_markdown(snapshot: Mapping[str, Any], formats: Formats) -> str:
    """Format a snapshot's values. Truncated values are JSON text."""
    values, types = snapshot.get("values") or {}, snapshot.get("types") or {}
    values = values if isinstance(values, Mapping) else {"beginning_of_the_values": values}
    return display.as_markdown(
        {name: FormField(name, schema) for name, schema in types.items()}, values, formats
    )


def _audited_body(record: RequestRecord, question: Question) -> str:
    """Return the body without a callback's payload or progress message, which are never audited."""
    body = question.body or ""
    is_waiting = callback.RECEIVED in question.options
    before, prefix, _ = body.partition(callback.PROGRESS_PREFIX if is_waiting else callback.FATAL_PREFIX)
    # A requester must not be able to hide the body of another request by quoting the prefix.
    if not prefix or not _is_callback(record):
        return body
    return before.rstrip() if is_waiting else f"{before}{prefix} (payload omitted)"


def _is_callback(record: RequestRecord) -> bool:
    task = dags.read_dag(record.dag_id, record.dag_version_id).get(record.task_id)
    return task is None or dags.is_callback(task)
