"""The rows of the history."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, urlencode

from fastapi import Request

from airflow_handoff._schema import entries
from airflow_handoff._schema.snapshot_extras import read_extras
from airflow_handoff.hitl.delivery.links import build_request_query
from airflow_handoff.hitl.presentation.checklist import capitalize_you
from airflow_handoff.hitl.presentation.status import Ending, Status, describe_ending
from airflow_handoff.hitl.presentation.text import describe_requester, humanize_id
from airflow_handoff.server.pages.html import (
    build_page_url,
    get_base_path,
    join_query,
)
from airflow_handoff.server.pages.inbox.list_query import ListQuery
from airflow_handoff.server.pages.inbox.previews import describe_table
from airflow_handoff.server.pages.inbox.rows import Row
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.task_facts import describe_task_result, read_requester_names
from airflow_handoff.server.presentation.timeline import (
    convert_log_entry,
    describe_logged_action,
)
from airflow_handoff.server.services.audit import (
    reading,
)
from airflow_handoff.server.services.audit.endings import read_closed_ending
from airflow_handoff.server.services.audit.history import ClosedRequest
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest
from airflow_handoff.server.services.descriptions import read_final_table
from airflow_handoff.server.services.users.display_names import DisplayNames

if TYPE_CHECKING:
    pass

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
    request: Request, closed_requests: Sequence[ClosedRequest], reader: Reader, list_query: ListQuery
) -> Iterator[Row]:
    """Yield the rows of the history list."""
    origin = urlencode({"history": list_query.encode()})
    outcomes = read_outcomes([closed.stored for closed in closed_requests if closed.stored])
    formats = read_browser_formats(request)
    names = DisplayNames(reader.user)
    unnamed = [closed.stored for closed in closed_requests if closed.stored and not closed.recorded.requester]
    requester_by_id = {
        stored.record.ti_id: name for stored, name in zip(unnamed, read_requester_names(unnamed), strict=True)
    }
    logged_entries = [closed.recorded.entries[-1] for closed in closed_requests if not closed.stored]
    deleted_ids = reader.find_entries_of_deleted_dags(logged_entries)
    for closed in closed_requests:
        stored_request = closed.stored
        outcome = outcomes.get(stored_request.record.ti_id) if stored_request else None
        ending = read_closed_ending(closed.recorded, stored_request, outcome)
        row = summarize_request(closed, ending, names)
        row.notes = list(_iter_notes(closed.recorded, row.status, names))
        if stored_request and stored_request.record.row:
            record = stored_request.record
            row.subject = stored_request.record.row.subject
            row.requester = row.requester or names[requester_by_id[record.ti_id]]
            row.url = join_query(build_page_url(request, record), origin)
            row.result = describe_task_result(stored_request, outcome, ending)
            row.table = describe_table(read_final_table(outcome), formats)
        else:
            task_key = closed.task_key
            iteration = task_key.iteration if isinstance(task_key.iteration, int) else None
            query = build_request_query(
                task_key.dag_id, task_key.run_id, task_key.task_id, task_key.map_index, iteration
            )
            row.url = f"{get_base_path(request)}/record?{query}&{origin}#{closed.recorded.ti_id}"
            row.is_of_deleted_dag = any(entry.id in deleted_ids for entry in closed.recorded.entries)
        yield row


def find_history_url(request: Request) -> str | None:
    """Return the URL of the history with its filters, if the user has come from there."""
    query = request.query_params.get("history")
    if query is None:
        return None
    return f"{get_base_path(request)}/history?{urlencode(parse_qsl(query, keep_blank_values=True))}"


def summarize_request(closed: ClosedRequest, ending: Ending, names: DisplayNames) -> Row:
    """Return what the audit log says about a closed request."""
    recorded = closed.recorded
    row = Row(
        closed.task_key,
        closed.stored.record if closed.stored else None,
        (recorded.question and recorded.question.subject) or humanize_id(closed.task_key.task_id),
        _describe_status(ending, names, is_form=recorded.is_form),
        closed.last_activity_at,
        dag_name=read_extras(recorded.question).dag_name,
    )
    if requester := recorded.requester:
        row.requester = names[describe_requester(requester.username or requester.name, requester.run_type)]
    return row


def _describe_status(ending: Ending, names: DisplayNames, *, is_form: bool) -> Status:
    """Use the label, unless only the whole sentence says why a task has recorded no outcome."""
    status = describe_ending(ending, names.format_name, is_form=is_form)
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
