"""The copy of a question, with its values and its result, in an audit log entry."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff._schema.entries import AboutRequest, Answer, Snapshot, StoredFile, StoredTable, load_json
from airflow_handoff._store import dags
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.export import AuditTable
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import type_of
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.result import by_field
from airflow_handoff.hitl.question import COMMENT, PATCH_FIELDS, FormField, Question, field_name
from airflow_handoff.hitl.state import ShownResult, ShownTable
from airflow_handoff.hitl.values import shortened
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import masking

#: The size limits of the subject, of the body, and of the values as JSON.
MAX_SUBJECT_CHARS = 500
MAX_BODY_CHARS = 4_000
MAX_VALUES_CHARS = 16_000
#: The size up to which cells are added for searching. The whole entry must fit MySQL's ``TEXT`` column.
_MAX_SNAPSHOT_BYTES = 45_000


def of(
    record: RequestRecord,
    question: Question,
    values: Mapping[str, Any],
    result: ShownResult | None,
    attachments: Sequence[File] = (),
) -> Snapshot:
    """Return a snapshot with secrets masked. Values that are too large for it are kept as a file.

    :param values: The submitted form values.
    """
    form, types = _values_of(record, question, values, result)
    shown = masking.masked({"subject": question.subject, "body": _audited_body(record, question)})
    shown["values"] = masking.for_result(result)(form)
    snapshot = of_files(result.table if result else None, attachments)
    snapshot.subject = shortened(shown["subject"], MAX_SUBJECT_CHARS)
    snapshot.body = shortened(shown["body"], MAX_BODY_CHARS)
    snapshot.values = _fitted(shown["values"])
    if result is not None and result.attached:
        snapshot.attached_values = stored_file(result.attached.file)
    if result is not None and result.value is None:
        snapshot.truncated = True
        return snapshot
    if result is not None:
        snapshot.body_is_result = not result.is_private
    if isinstance(snapshot.values, str):
        content = json.dumps({"values": shown["values"], "types": types}).encode()
        snapshot.file = stored_file(request_files.keep(record, "values.json", content))
        snapshot.values = _fitted(_counted(shown["values"]))
        # Earlier releases ignore the file, and must still see that the entry is not complete.
        snapshot.truncated = True
    elif result is not None:
        snapshot.types = types
    if _lacks_text(snapshot):
        snapshot.truncated = True
    return snapshot


def with_result(record: RequestRecord, asked: Snapshot, result: ShownResult) -> Snapshot:
    """Return an answer's snapshot with the result that the task has made of that answer."""
    whole = complete(record, asked)
    values = whole.values if isinstance(whole.values, dict) else {}
    types = whole.types or {}
    in_result = by_field(result, {})[0]
    form = {
        name: FormField(name, types.get(name, {}), has_default=True, value=value)
        for name, value in values.items()
        if name not in in_result
    }
    question = Question(subject=asked.subject, body=asked.body, options=(), form=form)
    return of(record, question, {}, result, [as_file(one) for one in asked.attachments])


def _values_of(
    record: RequestRecord, question: Question, values: Mapping[str, Any], result: ShownResult | None
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the value and the schema of each field of the result and the form."""
    fields = {name: field for name, field in question.form.items() if name != COMMENT}
    form = {name: values.get(name, field.value) for name, field in fields.items()}
    if not values and callback.RECEIVED in question.options and _is_callback(record):
        form = {}  # The defaults are not what was sent.
    if result is None:
        return form, {name: field.schema for name, field in fields.items()}
    released, types = by_field(
        result, {name: form[name] for name in form if form[name] != fields[name].value}
    )
    editing = {field_name(key) for key in result.edited if key in released}
    editing |= set(PATCH_FIELDS if result.table else ())
    # A field of the request's own form must not replace a value of the result.
    own = {f"form.{name}" if name in released else name: name for name in form if name not in editing}
    released |= {key: form[name] for key, name in own.items()}
    return released, types | {key: fields[name].schema for key, name in own.items()}


def of_files(table: ShownTable | None, attachments: Sequence[File]) -> Snapshot:
    """Return a snapshot that only lists a request's files."""
    snapshot = Snapshot(subject="")
    if attachments:
        snapshot.attachments = [stored_file(one) for one in attachments]
    if table:
        described = table.model_dump(mode="json", exclude={"preview", "preview_rows", "changes"})
        snapshot.table = StoredTable.model_validate(described)
    return snapshot


def stored_file(file: File) -> StoredFile:
    """Convert the description of a file for an entry."""
    return StoredFile(name=file.name, size=file.size, sha256=file.sha256)


def as_file(stored: StoredFile) -> File:
    """Reverse :func:`stored_file`."""
    return File(name=stored.name, size=stored.size, sha256=stored.sha256)


def shown_table(table: StoredTable) -> ShownTable:
    """Return a snapshot's table as its request described it, without the preview."""
    return ShownTable.model_validate(table.model_dump())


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


def _lacks_text(snapshot: Snapshot) -> bool:
    """Return whether the subject or the body was shortened, which makes it longer than its limit."""
    return len(snapshot.subject) > MAX_SUBJECT_CHARS or len(description(snapshot)) > MAX_BODY_CHARS


def searchable(record: RequestRecord, snapshot: Snapshot) -> Snapshot:
    """Add the first values of the rows that only a file has, column by column, for the history's search."""
    if not (snapshot.file or snapshot.table):
        return snapshot
    keys = shown_table(snapshot.table).key_columns if snapshot.table else ()
    room = max(0, _MAX_SNAPSHOT_BYTES - len(json.dumps(as_json(snapshot))))
    cells: dict[str, None] = {}
    for cell in _cells(released(record, snapshot) or (), keys):
        cells[cell] = None
        if 2 * len(cells) > room:  # Each needs at least one character and a space.
            break
    text = json.dumps(" ".join(cells))
    found = snapshot.model_copy()
    found.cells = json.loads(text if len(text) <= room else f'"{text[1:room].rpartition(" ")[0]}"')
    return found


def _cells(tables: Sequence[AuditTable], keys: Sequence[str]) -> Iterator[str]:
    for table in tables:
        for name in sorted(table.columns, key=lambda name: name not in keys):
            yield from (str(row[name]) for row in table.rows if row.get(name) is not None)


def as_json(snapshot: Snapshot) -> dict[str, Any]:
    """Return a snapshot as the API shows it."""
    shown = snapshot.model_dump(exclude_unset=True, exclude={"cells"})
    # Earlier releases did not mark a shortened subject.
    return {**shown, "truncated": True} if _lacks_text(snapshot) else shown


def in_entry(details: AboutRequest) -> Snapshot | None:
    """Return an entry's snapshot. For a callback, its values are what the audit log has of the request."""
    if details.question is None or not (isinstance(details, Answer) and details.is_callback):
        return details.question
    snapshot = details.question.model_copy()
    snapshot.values = {
        "status": details.status,
        "payload_recorded": False,
        "body_sha256": details.body_sha256,
    }
    return snapshot


def is_truncated(snapshot: Snapshot) -> bool:
    """Return whether part of a request is in neither its snapshot nor a file."""
    return _lacks_text(snapshot) or (snapshot.truncated and snapshot.file is None)


def complete(source: RequestRecord | TaskKey, snapshot: Snapshot) -> Snapshot:
    """Return a snapshot with the values that it keeps in a file, if that is still stored."""
    content = request_files.read(source, as_file(snapshot.file)) if snapshot.file else None
    return snapshot if content is None else _with_values(snapshot, content)


def _with_values(snapshot: Snapshot, content: bytes) -> Snapshot:
    kept = load_json(content)
    whole = snapshot.model_copy()
    whole.values = kept["values"]
    whole.types = kept["types"]
    whole.truncated = is_truncated(snapshot)
    return whole


def row_files(snapshot: Snapshot) -> dict[str, File]:
    """Return the ``proposed``, ``before`` and ``released`` files of a snapshot's table."""
    if (table := snapshot.table) is None:
        return {}
    stored = {"proposed": table.proposed, "before": table.before, "released": table.released}
    return {name: as_file(file) for name, file in stored.items() if file}


def files_in(snapshot: Snapshot | None, *, is_released: bool = True) -> list[File]:
    """List the files of a snapshot.

    :param is_released: Whether to include the corrected rows and their patch.
    """
    if snapshot is None:
        return []
    found: list[StoredFile | None] = list(snapshot.attachments)
    if table := snapshot.table:
        found += [table.proposed, table.before]
        if is_released:
            found += [table.released, table.patch]
    return [as_file(one) for one in (*found, snapshot.file) if one]


def released(source: RequestRecord | TaskKey, snapshot: Snapshot) -> list[AuditTable] | None:
    """Return every list of rows in a snapshot, its table first, or ``None`` if a file is missing."""
    tables = tables_in(snapshot) if snapshot.file is None else []
    for file in filter(None, (snapshot.file, snapshot.attached_values)):
        if (content := request_files.read(source, as_file(file))) is None:
            return None
        tables += tables_in(_with_values(snapshot, content))
    if snapshot.table is None:
        return tables
    content = request_files.read(source, as_file(snapshot.table.released))
    return None if content is None else [_as_table(snapshot.table, content), *tables]


def tables_of_file(snapshot: Snapshot, file: File, content: bytes) -> list[AuditTable]:
    """Return the lists of rows in one of a snapshot's files."""
    if snapshot.table and file in row_files(snapshot).values():
        return [_as_table(snapshot.table, content)]
    if stored_file(file) in (snapshot.file, snapshot.attached_values):
        return tables_in(_with_values(snapshot, content))
    return []


def _as_table(table: StoredTable, content: bytes) -> AuditTable:
    columns = {name: type_of(one).schema.get("format") for name, one in json.loads(table.columns).items()}
    # Validation would copy every row.
    return AuditTable.model_construct(field=table.field or "result", columns=columns, rows=load_json(content))


def tables_in(snapshot: Snapshot) -> list[AuditTable]:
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

    return list(find(snapshot.values, {"properties": snapshot.types or {}}))


def description(snapshot: Snapshot) -> str:
    """Return a snapshot's body, unless the values repeat it."""
    return "" if snapshot.body_is_result else snapshot.body or ""


def values_as_markdown(snapshot: Snapshot, formats: Formats) -> str:
    """Format a snapshot's values. Truncated values are JSON text."""
    values = snapshot.values or {}
    types = snapshot.types or {}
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
