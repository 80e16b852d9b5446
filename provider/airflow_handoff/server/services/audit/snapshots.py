"""The copy of a question, with its values and its result, in an audit log entry."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff._schema.entries import AboutRequest, Answer, Snapshot, StoredFile, StoredTable, load_json
from airflow_handoff._schema.snapshot_extras import SnapshotExtras, read_extras
from airflow_handoff._store import dags
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.compat import secrets
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.export import AuditTable
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.rendering import Layout, render_value
from airflow_handoff.hitl.fields.schema import resolve_schema_type
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.result import find_lone_text, mask_body, split_into_fields
from airflow_handoff.hitl.question import COMMENT, FormField, Question, to_field_name
from airflow_handoff.hitl.request_uploads import list_result_uploads
from airflow_handoff.hitl.state import ShownResult, ShownTable
from airflow_handoff.hitl.tables import search_text
from airflow_handoff.hitl.uploads import find_uploads, parse_upload
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.request import StoredRequest

#: The size limits of the subject, of the body, and of the values as JSON.
MAX_SUBJECT_CHARS = 500
MAX_BODY_CHARS = 4_000
MAX_VALUES_CHARS = 16_000


def build_snapshot(
    request: StoredRequest,
    question: Question,
    values: Mapping[str, Any],
    result: ShownResult | None,
    attachments: Sequence[File] = (),
) -> Snapshot:
    """Return a snapshot with secrets masked. Values or a body that are too large are kept as files.

    :param values: The submitted form values.
    """
    record = request.record
    form, types = _collect_values_and_schemas(request, question, values, result)
    body = mask_body(_strip_callback_data(record, question), result)
    masked_fields = secrets.redact_on_server({"subject": question.subject, "body": body})
    masked_fields["values"] = secrets.redact_on_server(form, result.not_secret if result else ())
    table = result.table if result else None
    uploads = find_uploads(masked_fields["values"])
    snapshot = build_file_snapshot(
        table, list(dict.fromkeys([*attachments, *uploads, *list_result_uploads(result)]))
    )
    snapshot.subject = shorten_text(masked_fields["subject"], MAX_SUBJECT_CHARS)
    snapshot.body = shorten_text(masked_fields["body"], MAX_BODY_CHARS)
    snapshot.values = _truncate_values(masked_fields["values"])
    if result is not None and result.attached:
        snapshot.attached_values = to_stored_file(result.attached.file)
    is_too_large = result is not None and result.value is None
    if result is not None and not is_too_large:
        snapshot.body_is_result = not result.is_private
    body_file = None
    # Without its state, a request for a result has only the body of its row, which repeats that result.
    repeats_result = result is None and record.operator == "@task.approval"
    if _has_shortened_body(snapshot) and not repeats_result:
        content = masked_fields["body"].encode(errors="replace")
        body_file = to_stored_file(request_files.archive_file(record, "body.md", content))
    SnapshotExtras(body_file=body_file, dag_name=record.dag_display_name).add_to(snapshot)
    if is_too_large:
        snapshot.truncated = True
        return snapshot
    if isinstance(snapshot.values, str):
        content = json.dumps({"values": masked_fields["values"], "types": types}).encode()
        snapshot.file = to_stored_file(request_files.archive_file(record, "values.json", content))
        snapshot.values = _truncate_values(_replace_rows_with_counts(masked_fields["values"]))
        snapshot.truncated = True
    elif result is not None:
        snapshot.types = types
    if _has_shortened_subject(snapshot) or (_has_shortened_body(snapshot) and not body_file):
        snapshot.truncated = True
    return snapshot


def rebuild_with_result(request: StoredRequest, snapshot: Snapshot, result: ShownResult) -> Snapshot:
    """Return an answer's snapshot with the result that the task has made of that answer."""
    full_snapshot = load_full_snapshot(request.record, snapshot)
    values = full_snapshot.values if isinstance(full_snapshot.values, dict) else {}
    types = full_snapshot.types or {}
    result_values, _ = split_into_fields(result, {})
    form = {
        name: FormField(name, types.get(name, {}), has_default=True, value=value)
        for name, value in values.items()
        if name not in result_values
    }
    question = Question(subject=snapshot.subject, body=full_snapshot.body, options=(), form=form)
    attachments = [from_stored_file(file) for file in snapshot.attachments if not file.uploaded_to]
    return build_snapshot(request, question, {}, result, attachments)


def _collect_values_and_schemas(
    request: StoredRequest, question: Question, values: Mapping[str, Any], result: ShownResult | None
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the masked value and the schema of each field of the result and the form."""
    fields = {name: field for name, field in question.form.items() if name != COMMENT}
    form = {name: values.get(name, field.value) for name, field in fields.items()}
    if not values and callback.RECEIVED in question.options and _is_callback(request.record):
        form = {}  # The defaults are not what was sent.
    masked_form = dict(request.build_masker(result)(form))
    if result is None:
        return masked_form, {name: field.schema for name, field in fields.items()}
    changed_values = {name: masked_form[name] for name, value in form.items() if value != fields[name].value}
    result_values, result_schemas = split_into_fields(result, changed_values)
    correction_fields = {to_field_name(key) for key in result.edited if key in result_values}
    if result.table:
        correction_fields.update(PATCH_FIELDS)
    all_values = dict(result_values)
    schemas = dict(result_schemas)
    for name, value in masked_form.items():
        if name in correction_fields:
            continue
        # A field of the request's own form must not replace a value of the result.
        key = f"form.{name}" if name in result_values else name
        all_values[key] = value
        schemas[key] = fields[name].schema
    return all_values, schemas


def build_file_snapshot(table: ShownTable | None, attachments: Sequence[File]) -> Snapshot:
    """Return a snapshot that only lists a request's files."""
    snapshot = Snapshot(subject="")
    if attachments:
        snapshot.attachments = [to_stored_file(file) for file in attachments]
    if table:
        omitted_fields = {"preview", "preview_rows", "changes", "sums", "masked_cells"}
        table_fields = table.model_dump(mode="json", exclude=omitted_fields)
        snapshot.table = StoredTable.model_validate(table_fields)
    return snapshot


def to_stored_file(file: File) -> StoredFile:
    """Convert the description of a file for an entry."""
    return StoredFile(**dict(file))


def from_stored_file(stored: StoredFile) -> File:
    """Reverse :func:`to_stored_file`."""
    return parse_upload(dict(stored)) or File(name=stored.name, size=stored.size, sha256=stored.sha256)


def to_shown_table(table: StoredTable) -> ShownTable:
    """Return a snapshot's table as its request described it, without the preview."""
    return ShownTable.model_validate(table.model_dump())


def _truncate_values(values: Mapping[str, Any]) -> Any:
    text = json.dumps(values, ensure_ascii=False)
    if len(text) <= MAX_VALUES_CHARS:
        return values
    return shorten_text(text, MAX_VALUES_CHARS)


def _replace_rows_with_counts(value: Any) -> Any:
    """Replace each list of rows with their number."""
    if isinstance(value, Mapping):
        return {name: _replace_rows_with_counts(member) for name, member in value.items()}
    if _is_row_list(value):
        return f"{len(value):,} rows"
    return value


def _is_row_list(value: Any) -> bool:
    return bool(value) and isinstance(value, list) and all(isinstance(row, dict) for row in value)


def _has_shortened_text(snapshot: Snapshot) -> bool:
    """Return whether the subject or the body was shortened, which makes it longer than its limit."""
    return _has_shortened_subject(snapshot) or _has_shortened_body(snapshot)


def _has_shortened_subject(snapshot: Snapshot) -> bool:
    return len(snapshot.subject) > MAX_SUBJECT_CHARS


def _has_shortened_body(snapshot: Snapshot) -> bool:
    return len(get_description(snapshot)) > MAX_BODY_CHARS


def add_search_cells(record: RequestRecord, snapshot: Snapshot) -> Snapshot:
    """Add the first values of the rows that only a file has, column by column, for the history's search."""
    if not (snapshot.file or snapshot.table):
        return snapshot
    key_columns = to_shown_table(snapshot.table).key_columns if snapshot.table else ()
    available_chars = max(0, search_text.MAX_CHARS - len(json.dumps(serialize_snapshot(snapshot))))
    texts = itertools.chain.from_iterable(
        search_text.iter_cell_texts(table.rows, table.columns, key_columns)
        for table in read_released_tables(record, snapshot) or ()
    )
    searchable_snapshot = snapshot.model_copy()
    searchable_snapshot.cells = search_text.join_cell_texts(texts, available_chars)
    return searchable_snapshot


def serialize_snapshot(snapshot: Snapshot) -> dict[str, Any]:
    """Return a snapshot as the API shows it."""
    fields = snapshot.model_dump(exclude_unset=True, exclude={"cells"})
    # Earlier releases did not mark a shortened subject.
    if _has_shortened_text(snapshot):
        fields["truncated"] = True
    return fields


def get_entry_snapshot(details: AboutRequest) -> Snapshot | None:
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
    """Return whether a stored snapshot has a shortened text, or lacks values that no file has."""
    return _has_shortened_text(snapshot) or (snapshot.truncated and snapshot.file is None)


def load_full_snapshot(source: RequestRecord | TaskKey, snapshot: Snapshot) -> Snapshot:
    """Return a snapshot with the content of its files. It is ``truncated`` if anything is still missing."""

    def read_file(file: StoredFile | None) -> bytes | None:
        return request_files.read_file(source, from_stored_file(file)) if file else None

    values = read_file(snapshot.file)
    body = read_file(read_extras(snapshot).body_file)
    full_snapshot = _replace_values(snapshot, values) if values else snapshot.model_copy()
    if body:
        full_snapshot.body = body.decode()
    lacks_body = _has_shortened_body(snapshot) and not body
    lacks_values = snapshot.truncated and not values
    full_snapshot.truncated = _has_shortened_subject(snapshot) or lacks_body or lacks_values
    return full_snapshot


def _replace_values(snapshot: Snapshot, content: bytes) -> Snapshot:
    file_fields = load_json(content)
    full_snapshot = snapshot.model_copy()
    full_snapshot.values = file_fields["values"]
    full_snapshot.types = file_fields["types"]
    return full_snapshot


def list_files(snapshot: Snapshot | None, *, is_released: bool = True) -> list[File]:
    """List the files of a snapshot.

    :param is_released: Whether to include the corrected rows and their patch.
    """
    if snapshot is None:
        return []
    files: list[StoredFile | None] = list(snapshot.attachments)
    if table := snapshot.table:
        files += [table.proposed, table.before]
        if is_released:
            files += [table.released, table.patch]
    files += [snapshot.file, read_extras(snapshot).body_file]
    return [from_stored_file(file) for file in files if file]


def read_released_tables(source: RequestRecord | TaskKey, snapshot: Snapshot) -> list[AuditTable] | None:
    """Return every list of rows in a snapshot, its table first, or ``None`` if a file is missing."""
    tables = find_tables(snapshot) if snapshot.file is None else []
    for file in filter(None, (snapshot.file, snapshot.attached_values)):
        if (content := request_files.read_file(source, from_stored_file(file))) is None:
            return None
        tables += find_tables(_replace_values(snapshot, content))
    if snapshot.table is None:
        return tables
    content = request_files.read_file(source, from_stored_file(snapshot.table.released))
    if content is None:
        return None
    return [_parse_table(snapshot.table, content), *tables]


def parse_file_tables(snapshot: Snapshot, file: File, content: bytes) -> list[AuditTable]:
    """Return the lists of rows in one of a snapshot's files."""
    if table := snapshot.table:
        row_files = filter(None, (table.proposed, table.before, table.released))
        if file in map(from_stored_file, row_files):
            return [_parse_table(table, content)]
    if to_stored_file(file) in (snapshot.file, snapshot.attached_values):
        return find_tables(_replace_values(snapshot, content))
    return []


def _parse_table(table: StoredTable, content: bytes) -> AuditTable:
    columns = {
        name: resolve_schema_type(schema).schema.get("format")
        for name, schema in json.loads(table.columns).items()
    }
    # Validation would copy every row.
    return AuditTable.model_construct(field=table.field or "result", columns=columns, rows=load_json(content))


def find_tables(snapshot: Snapshot) -> list[AuditTable]:
    """Return every list of rows in the values of a snapshot."""

    def find_nested_tables(value: Any, schema: Mapping[str, Any], *path: str) -> Iterator[AuditTable]:
        if isinstance(value, Mapping):
            for name, item in value.items():
                item_schema = schema.get("properties", {}).get(name)
                if not isinstance(item_schema, Mapping):
                    item_schema = {}
                yield from find_nested_tables(item, item_schema, *path, name)
        elif _is_row_list(value):
            list_type = resolve_schema_type(schema)
            row_type = Record({}, members={})
            if isinstance(list_type, ListType) and isinstance(list_type.item_type, Record):
                row_type = list_type.item_type
            columns = {
                name: row_type.get_member_type(name).schema.get("format")
                for name in row_type.list_keys(*value)
            }
            yield AuditTable(field=".".join(path), columns=columns, rows=value)

    return list(find_nested_tables(snapshot.values, {"properties": snapshot.types or {}}))


def get_description(snapshot: Snapshot) -> str:
    """Return a snapshot's body, unless the values repeat it."""
    if snapshot.body_is_result:
        return ""
    return snapshot.body or ""


def render_values_as_markdown(snapshot: Snapshot, formats: Formats) -> str:
    """Format a snapshot's values for a page. Truncated values are JSON text."""
    values = snapshot.values or {}
    types = snapshot.types or {}
    if not isinstance(values, Mapping):
        values = {"beginning_of_the_values": values}
    if (text := get_lone_text(snapshot)) is not None:
        return render_value(text, formats, layout=Layout.PAGE)
    form = {name: FormField(name, schema) for name, schema in types.items()}
    return display.format_as_markdown(form, values, formats, layout=Layout.PAGE)


def get_lone_text(snapshot: Snapshot) -> str | None:
    """Return the result if it is a text, and the snapshot has no other values."""
    if not snapshot.has_result or snapshot.table or not isinstance(snapshot.values, Mapping):
        return None
    return find_lone_text(snapshot.values, snapshot.types or {})


def _strip_callback_data(record: RequestRecord, question: Question) -> str:
    """Return the body without a callback's payload or progress message, which are never audited."""
    body = question.body or ""
    is_waiting = callback.RECEIVED in question.options
    marker = callback.PROGRESS_PREFIX if is_waiting else callback.FATAL_PREFIX
    before, prefix, _ = body.partition(marker)
    # A requester must not be able to hide the body of another request by quoting the prefix.
    if not prefix or not _is_callback(record):
        return body
    if is_waiting:
        return before.rstrip()
    return f"{before}{prefix} (payload omitted)"


def _is_callback(record: RequestRecord) -> bool:
    task = dags.read_serialized_tasks(record.dag_id, record.dag_version_id).get(record.task_id)
    return task is None or dags.is_callback(task)
