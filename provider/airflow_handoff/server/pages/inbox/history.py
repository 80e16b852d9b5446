"""Describe closed requests, for the history list and for the record of a task instance."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, quote, urlencode

from fastapi import Request, Response

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._schema.snapshot_extras import read_extras
from airflow_handoff._store import attempts, records
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.delivery.links import build_request_query
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.checklist import capitalize_you
from airflow_handoff.hitl.presentation.status import Ending, Status, describe_ending
from airflow_handoff.hitl.presentation.text import describe_requester, humanize_id, reveal_invisible
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.html import (
    build_page_url,
    get_base_path,
    join_query,
    render_markdown,
    render_page,
)
from airflow_handoff.server.pages.inbox.list_query import ListQuery
from airflow_handoff.server.pages.inbox.previews import describe_table
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.origins import build_origin, format_origins
from airflow_handoff.server.pages.task_facts import describe_task_result, read_requester_names
from airflow_handoff.server.presentation.timeline import (
    build_record_timeline,
    convert_log_entry,
    describe_logged_action,
)
from airflow_handoff.server.services.audit import (
    history,
    reading,
    snapshots,
)
from airflow_handoff.server.services.audit.endings import read_closed_ending
from airflow_handoff.server.services.audit.history import ClosedRequest
from airflow_handoff.server.services.audit.outcomes import Outcome, read_outcomes
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest
from airflow_handoff.server.services.audit.snapshots import from_stored_file
from airflow_handoff.server.services.descriptions import read_final_table
from airflow_handoff.server.services.object_reads import StoreOutage
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.request_files import FileReader
from airflow_handoff.server.services.users.display_names import DisplayNames

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

NO_ACCESS = "You do not have permission to see this request. Ask an administrator for access."
_EXPLAINED_OUTCOMES = (
    "not_opened",
    "run_timed_out",
    "cleared",
    "revision_failed",
    "task_failed",
    "task_success",
    "task_skipped",
)


def iter_history_rows(
    request: Request, closed_requests: Sequence[ClosedRequest], names: DisplayNames, list_query: ListQuery
) -> Iterator[dict[str, Any]]:
    """Yield the rows of the history list."""
    origin = urlencode({"history": list_query.encode()})
    outcomes = read_outcomes([closed.stored for closed in closed_requests if closed.stored])
    formats = read_browser_formats(request)
    rows = [(closed, _summarize_request(closed, outcomes, names)) for closed in closed_requests]
    unnamed = [closed.stored for closed, row in rows if closed.stored and not row["requester"]]
    requester_by_id = {
        one.record.ti_id: name for one, name in zip(unnamed, read_requester_names(unnamed), strict=True)
    }
    for closed, row in rows:
        row["notes"] = list(_iter_notes(closed.recorded, row["status"], names))
        task_key = closed.task_key
        stored_request = closed.stored
        row["record"] = stored_request and stored_request.record
        if stored_request and stored_request.record.row:
            record = stored_request.record
            row["subject"] = stored_request.record.row.subject
            row["requester"] = row["requester"] or names[requester_by_id[record.ti_id]]
            row["url"] = join_query(build_page_url(request, record), origin)
            outcome = outcomes.get(record.ti_id)
            row["result"] = describe_task_result(stored_request, outcome, row["ending"])
            row["table"] = describe_table(read_final_table(outcome), formats)
        else:
            iteration = task_key.iteration if isinstance(task_key.iteration, int) else None
            query = build_request_query(
                task_key.dag_id, task_key.run_id, task_key.task_id, task_key.map_index, iteration
            )
            row["url"] = f"{get_base_path(request)}/record?{query}&{origin}#{closed.recorded.ti_id}"
        yield row


def find_history_url(request: Request) -> str | None:
    """Return the URL of the history with its filters, if the user has come from there."""
    query = request.query_params.get("history")
    if query is None:
        return None
    return f"{get_base_path(request)}/history?{urlencode(parse_qsl(query, keep_blank_values=True))}"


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
    current_url = None
    if current_record and current_record.row:
        current_url = build_page_url(request, current_record)
    names = DisplayNames(user)
    formats = read_browser_formats(request)
    files = FileReader()
    dag_name = read_extras(recorded_requests[0].question).dag_name if recorded_requests else None
    (origin,) = format_origins([build_origin(current_record or task_key, dag_name)], user, formats)
    return render_page(
        request,
        "record.html",
        **users.build_header_context(user),
        task_key=task_key,
        origin=origin,
        names=names,
        sections=[
            _summarize_request(ClosedRequest(recorded, recorded.entries[-1].logged_at), {}, names)
            | _build_record_details(recorded, formats, current_record, files)
            | {"timeline": build_record_timeline(recorded, formats, reader, is_auditor=is_auditor)}
            for recorded in recorded_requests
        ],
        current=current_url,
        history_url=find_history_url(request),
        deleted=not records.read_runs(task_key.run_id, task_key.dag_id),
        withheld=not is_auditor,
    )


def _will_continue(record: RequestRecord) -> bool:
    """Return whether a task's current request is pending, or waits for a retry."""
    request = StoredRequest.from_record_ignoring_errors(record)
    return request.is_pending or request.status is RequestStatus.NOT_ASKED


def _summarize_request(
    closed: ClosedRequest, outcomes: Mapping[str, Outcome], names: DisplayNames
) -> dict[str, Any]:
    recorded = closed.recorded
    requester_name = ""
    if requester := recorded.requester:
        requester_name = names[describe_requester(requester.username or requester.name, requester.run_type)]
    outcome = outcomes.get(closed.stored.record.ti_id) if closed.stored else None
    ending = read_closed_ending(recorded, closed.stored, outcome)
    return {
        "ending": ending,
        "subject": (recorded.question and recorded.question.subject) or humanize_id(closed.task_key.task_id),
        "task_key": closed.task_key,
        "dag_name": read_extras(recorded.question).dag_name,
        "requester": requester_name,
        "status": _describe_status(ending, names),
        "answered_at": closed.last_activity_at,
    }


def _describe_status(ending: Ending, names: DisplayNames) -> Status:
    """Use the label, unless only the whole sentence says why a task has recorded no outcome."""
    status = describe_ending(ending, names.format_name)
    return status if ending.outcome in _EXPLAINED_OUTCOMES else status._replace(text=status.label)


def _iter_notes(recorded: RecordedRequest, status: Status, names: DisplayNames) -> Iterator[str]:
    """Yield the answers of an undecided request, the reassignments and the unreadable entries."""
    is_timed_out = recorded.outcome is not None and recorded.outcome.timedout
    answers = recorded.filter_entries(entries.Answer)
    if answers and (status.kind == "closed" or is_timed_out):
        actions = (
            f"{names[entry.owner or '']} {convert_log_entry(entry).describe_action(names)}"
            for entry in answers
        )
        yield "Answers: " + ", ".join(actions)
    for sent in recorded.filter_entries(entries.AirflowAnswer):
        yield capitalize_you(f"{names[sent.owner or '']} {describe_logged_action(sent)}")
    for log_entry in recorded.filter_entries(entries.Reassigned):
        yield f"Reassigned to {names[str(log_entry.details.receiver)]} by {names[log_entry.owner or '']}"
    yield from map(reading.describe_unreadable_entry, recorded.filter_entries(entries.Unreadable))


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
                (f"Released rows ({table.released_rows:,})", from_stored_file(table.released), field)
            )
    if question.file:
        state = "Released" if recorded.is_released else "Last"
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
    dag_id, run_id, task_id = (quote(part, safe="") for part in recorded.task_key[:3])
    path = f"v1/dags/{dag_id}/runs/{run_id}/requests/{task_id}/files"
    for label, file, table_field in files:
        query = {"map_index": str(recorded.task_key.map_index)}
        if table_field:
            query["csv"] = table_field
        url = f"{path}/{file.sha256}?{urlencode(query)}"
        link = {"label": label, "file": file, "is_table": bool(table_field), "url": url}
        try:
            if reader.read_file(source, file) is None:
                link["url"] = None
        except StoreOutage:
            link["is_unavailable"] = True
        yield link
