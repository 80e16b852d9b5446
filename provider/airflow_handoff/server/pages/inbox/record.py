"""The page that shows what the audit log has about a task instance's requests."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote, urlencode

from fastapi import Request, Response

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import attempts, records
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.text import humanize_id, reveal_invisible
from airflow_handoff.hitl.uploads import Upload, find_uploads
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.html import (
    build_page_url,
    render_markdown,
    render_page,
)
from airflow_handoff.server.pages.inbox.history import NO_ACCESS, find_history_url, summarize_request
from airflow_handoff.server.pages.inbox.rows import Row
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.origins import build_origin, format_origins
from airflow_handoff.server.presentation.timeline import (
    build_record_timeline,
)
from airflow_handoff.server.services.audit import (
    history,
    snapshots,
)
from airflow_handoff.server.services.audit.endings import read_closed_ending
from airflow_handoff.server.services.audit.history import ClosedRequest
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest
from airflow_handoff.server.services.audit.snapshots import from_stored_file
from airflow_handoff.server.services.object_reads import StoreOutage
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.request_files import FileReader
from airflow_handoff.server.services.users.display_names import DisplayNames

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class DagRecord(NamedTuple):
    """The requests of one of the Dags that have had the ID.

    :param sections: The summary, the question and the timeline of each, latest first.
    """

    title: str
    origin: str
    is_deleted: bool
    sections: Sequence[Mapping[str, Any]]


def render_record_page(request: Request, task_key: TaskKey, user: BaseUser) -> Response:
    """Render everything that the audit log has about a task instance's requests."""
    reader = Reader(user)
    may_read = apiserver.may_access(user, "GET", "HITL_DETAIL", task_key.dag_id)
    if not (may_read or reader.filter_deleted_dags({task_key.dag_id})):
        raise ApiError(403, NO_ACCESS)
    if not (recorded_requests := history.read_recorded_requests(reader, task_key)):
        raise ApiError(404, "There is no record of this request. It may have been deleted.")
    current_record = records.read_request(*task_key)
    if current_record and _will_continue(current_record):
        pending_ids = attempts.read_attempt_ids_by_request([current_record])[current_record.ti_id][-1]
        recorded_requests = [recorded for recorded in recorded_requests if recorded.ti_id not in pending_ids]
    is_auditor = apiserver.may_access(user, "GET", "AUDIT_LOG", task_key.dag_id)
    names = DisplayNames(user)
    formats = read_browser_formats(request)
    files = FileReader()

    def build_dag_record(requests: Sequence[RecordedRequest], *, is_deleted: bool) -> DagRecord:
        record = None if is_deleted else current_record
        rows = [_summarize_recorded_request(recorded, names) for recorded in requests]
        sections = [
            _build_record_details(recorded, formats, record, files)
            | {
                "row": row,
                "timeline": build_record_timeline(recorded, formats, reader, is_auditor=is_auditor),
            }
            for recorded, row in zip(requests, rows, strict=True)
        ]
        dag_name = rows[0].dag_name if rows else None
        (origin,) = format_origins([build_origin(record or task_key, dag_name)], user, formats)
        title = rows[-1].subject if rows else humanize_id(task_key.task_id)
        return DagRecord(title, origin, is_deleted, sections)

    groups = history.group_by_dag(reader, recorded_requests) or [history.DagRequests([], is_deleted=False)]
    return render_page(
        request,
        "record.html",
        **users.build_header_context(user),
        names=names,
        dags=[build_dag_record(group.requests, is_deleted=group.is_deleted) for group in groups],
        current=build_page_url(request, current_record) if current_record and current_record.row else None,
        history_url=find_history_url(request),
        is_run_deleted=not records.read_runs(task_key.run_id, task_key.dag_id),
        withheld=not is_auditor,
    )


def _will_continue(record: RequestRecord) -> bool:
    """Return whether a task's current request is pending, or waits for a retry."""
    request = StoredRequest.from_record_ignoring_errors(record)
    return request.is_pending or request.status is RequestStatus.NOT_ASKED


def _summarize_recorded_request(recorded: RecordedRequest, names: DisplayNames) -> Row:
    closed = ClosedRequest(recorded, recorded.entries[-1].logged_at)
    return summarize_request(closed, read_closed_ending(recorded, None, None), names)


def _build_record_details(
    recorded: RecordedRequest,
    formats: Formats,
    record: RequestRecord | None,
    reader: FileReader,
) -> dict[str, Any]:
    """Return the question and its files."""
    callbacks = [
        log_entry.details
        for log_entry in recorded.filter_entries(entries.Answer)
        if log_entry.details.is_callback
    ]
    snapshot = snapshots.get_entry_snapshot(callbacks[-1]) if callbacks else recorded.question
    question = snapshots.load_full_snapshot(recorded.task_key, snapshot or entries.Snapshot(subject=""))
    return {
        "id": recorded.ti_id,
        "try_numbers": sorted({entry.try_number for entry in recorded.entries if entry.try_number}),
        "body": render_markdown(snapshots.get_description(question)),
        "form": render_markdown(snapshots.render_values_as_markdown(question, formats), limit=None),
        "has_lone_text": snapshots.get_lone_text(question) is not None,
        "truncated": question.truncated,
        "files": list(_iter_file_links(recorded, question, record or recorded.task_key, reader)),
    }


def _iter_file_links(
    recorded: RecordedRequest, question: entries.Snapshot, source: RequestRecord | TaskKey, reader: FileReader
) -> Iterator[dict[str, Any]]:
    """Yield each table and attachment, with the URL of its download if it is still stored."""
    files: list[tuple[str, File, str | None]] = []
    if table := question.table:
        field = table.field or "result"
        files.append((f"Proposed rows ({table.rows:,})", from_stored_file(table.proposed), field))
        if table.before:
            files.append(("Rows before", from_stored_file(table.before), field))
        if recorded.is_released:
            files.append(
                (f"Approved rows ({table.released_rows:,})", from_stored_file(table.released), field)
            )
    if question.file:
        state = "Approved" if recorded.is_released else "Last"
        for audit_table in snapshots.find_tables(question):
            label = f"{state} rows of {audit_table.field} ({len(audit_table.rows):,})"
            files.append((label, from_stored_file(question.file), audit_table.field))
    attachments = [from_stored_file(attachment) for attachment in question.attachments]
    files += [(reveal_invisible(file.name), file, None) for file in attachments]
    files += [
        (f"{reveal_invisible(upload.name)} (in an earlier answer)", upload, None)
        for upload in recorded.sent_uploads
        if upload not in attachments
    ]
    uploaders = {  # A later answer can keep the file of an earlier one.
        upload.sha256: entry.owner
        for entry in reversed(recorded.filter_entries(entries.Answer))
        for upload in find_uploads([entry.details.params_input])
    }
    dag_id, run_id, task_id = (quote(part, safe="") for part in recorded.task_key[:3])
    path = f"v1/dags/{dag_id}/runs/{run_id}/requests/{task_id}/files"
    for label, file, table_field in files:
        query = {"map_index": str(recorded.task_key.map_index)}
        if table_field:
            query["csv"] = table_field
        url = f"{path}/{file.sha256}?{urlencode(query)}"
        link: dict[str, Any] = {
            "label": label,
            "file": file,
            "is_table": bool(table_field),
            "url": url,
            "is_unavailable": False,
        }
        link["uploader"] = uploaders.get(file.sha256) if isinstance(file, Upload) else None
        try:
            if reader.read_file(source, file) is None:
                link["url"] = None
        except StoreOutage:
            link["is_unavailable"] = True
        yield link
