"""Read what the description of a request needs from the database. These functions block on it."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from pydantic import AwareDatetime, TypeAdapter, ValidationError

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff.hitl.presentation.description import Circumstances, Description, describe_request
from airflow_handoff.hitl.presentation.status import CountedAnswer, list_replies
from airflow_handoff.hitl.question import APPROVE, Question, Respondent
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.server.services.audit.endings import read_ending
from airflow_handoff.server.services.audit.outcomes import Outcome, read_outcomes
from airflow_handoff.server.services.audit.requests import (
    RecordedRequest,
    TaskRequests,
    read_task_requests,
)
from airflow_handoff.server.services.final_corrections import (
    list_final_corrections,
    parse_recorded_result,
    render_final_body,
)
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks import turned_away
from airflow_handoff.server.services.tasks.earlier_attempts import (
    read_earlier_attempts,
    select_tasks_with_past,
)

_TIME = TypeAdapter(AwareDatetime)


def read_description(request: StoredRequest) -> Description:
    """Describe one request."""
    return read_descriptions([request])[0]


def read_descriptions(requests: Sequence[StoredRequest]) -> list[Description]:
    """Describe requests as they will be once their saved votes are counted, with few queries for all."""
    requests = [request.copy_with_vote_counted() for request in requests]
    closed_requests = [request for request in requests if not request.is_open]
    outcomes = read_outcomes(closed_requests) if closed_requests else {}
    entries_by_task = _read_entries(requests)
    tasks_with_past = read_task_requests(select_tasks_with_past(requests))
    now = datetime.now(UTC)
    descriptions = []
    for request in requests:
        record = request.record
        log_entries = entries_by_task[record.task_key[:4]]
        own_entries = [entry for entry in log_entries if entry.details.ti_id == record.ti_id]
        recorded = tasks_with_past.get(record.ti_id) or TaskRequests(RecordedRequest(own_entries))
        if request.is_open:
            circumstances = _read_open_circumstances(request, recorded.current, log_entries)
            if record.ti_id in tasks_with_past:
                circumstances = circumstances._replace(earlier=read_earlier_attempts(request, recorded))
        else:
            circumstances = _read_closed_circumstances(request, outcomes.get(record.ti_id), recorded.current)
        question = request.question if record.row else Question(subject=record.task_id, options=())
        descriptions.append(describe_request(question, request.state, circumstances, now))
    return descriptions


def _read_entries(requests: Sequence[StoredRequest]) -> Mapping[object, list[AnyLogEntry]]:
    entries_by_task = defaultdict[object, list[AnyLogEntry]](list)
    tasks = [request.task_key[:4] for request in requests]
    for entry in audit_log.read_task_entries(tasks, (Event.WITHDRAWN, Event.MARKED, Event.TICKET)):
        entries_by_task[entry.task].append(entry)
    return entries_by_task


def _read_open_circumstances(
    request: StoredRequest, recorded: RecordedRequest, log_entries: Sequence[AnyLogEntry]
) -> Circumstances:
    replies = list_replies(request.state.votes if request.state else ())
    users: Sequence[Respondent] = ()
    if turned_away.has_unreleased_ticket(log_entries):
        users = [attempt.user for attempt in turned_away.read_turned_away(request)]
    return Circumstances(
        _read_creation_time(request, recorded, replies),
        turned_away=tuple(users),
        deadline=request.deadline,
    )


def _read_closed_circumstances(
    request: StoredRequest, outcome: Outcome | None, recorded: RecordedRequest
) -> Circumstances:
    ending = read_ending(request, outcome, recorded)
    recorded_time = None
    final_table = None
    if outcome is not None and request.status is not RequestStatus.NOT_ASKED:
        with contextlib.suppress(ValidationError):
            recorded_time = _TIME.validate_python(outcome.get("asked_at"))
        final_table = read_final_table(outcome)
    asked_at = _read_creation_time(request, recorded, ending.replies, recorded_time)
    if ending.options != (APPROVE,):
        return Circumstances(asked_at, ending, final_table)
    final_body = render_final_body(request, outcome)
    corrections = list_final_corrections(request, outcome)
    return Circumstances(asked_at, ending, final_table, final_body, final_corrections=corrections)


def read_final_table(outcome: Outcome | None) -> ShownTable | None:
    """Return the table that a task has recorded with its outcome. This needs no query."""
    result = parse_recorded_result(outcome)
    return None if result is None or result.is_outdated else result.table


def _read_creation_time(
    request: StoredRequest,
    recorded: RecordedRequest,
    replies: Sequence[CountedAnswer],
    recorded_time: datetime | None = None,
) -> datetime | None:
    """Return when a request was first asked. Its row is created again after each vote."""
    record = request.record
    if record.row is None:
        return None
    if request.state is not None:
        recorded_time = request.state.first_asked_at or request.state.asked_at
    created_at = min(record.row.created_at, recorded_time or record.row.created_at)
    openings = recorded.filter_entries(entries.Requested)
    # Each call of ask() has its own time.
    if openings and len({entry.details.ti_id for entry in openings}) == len(openings):
        created_at = min(created_at, openings[0].logged_at)
    if not any(reply.at and reply.at < created_at for reply in replies):
        return created_at
    # A release that did not record the time has asked.
    first_attempt = next(iter(attempts.read_attempts(record).current), None)
    return min(created_at, (first_attempt and first_attempt.start_date) or created_at)
