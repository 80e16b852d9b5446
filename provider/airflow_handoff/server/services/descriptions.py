"""Read what the description of a request needs from the database. These functions block on it."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from pydantic import AwareDatetime, TypeAdapter, ValidationError

from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, xcoms
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.records import RequestRow
from airflow_handoff.hitl.presentation.description import Circumstances, Description, describe_request
from airflow_handoff.hitl.presentation.status import CountedAnswer, Ending, list_replies
from airflow_handoff.hitl.question import APPROVE, REJECT, Question, Respondent, Vote
from airflow_handoff.hitl.seating import seat_votes
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.verdict import Approved, Counted, Rejected
from airflow_handoff.server.services.audit.other_providers import has_timed_out
from airflow_handoff.server.services.audit.requests import (
    RecordedRequest,
    TaskRequests,
    build_recorded_ending,
    convert_voters,
    read_task_requests,
)
from airflow_handoff.server.services.audit.round_entries import has_requested_changes
from airflow_handoff.server.services.final_corrections import (
    list_final_corrections,
    parse_recorded_result,
    render_final_body,
)
from airflow_handoff.server.services.lists.runs import Outcome, read_outcomes
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks import turned_away
from airflow_handoff.server.services.tasks.earlier_attempts import (
    read_earlier_attempts,
    select_tasks_with_past,
)

_TIME = TypeAdapter(AwareDatetime)
_VOTES = TypeAdapter(list[Vote])
_VOTERS = TypeAdapter(list[entries.Voter])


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
    ending = _read_ending(request, outcome, recorded)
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


def _read_ending(request: StoredRequest, outcome: Outcome | None, recorded: RecordedRequest) -> Ending:
    row = request.record.row
    if request.status is RequestStatus.NOT_ASKED and request.record.is_restarted and recorded.entries:
        return Ending("retrying")
    if row is None and outcome is None and recorded.filter_entries(entries.Requested):
        return recorded.intervention or _read_unrecorded_ending(request)
    if row is None:
        return _read_unasked_ending(request, outcome)
    if request.status is RequestStatus.NOT_ASKED:
        return Ending("cleared")
    replies = _list_recorded_replies(outcome) if outcome else ()
    if not replies and request.state:
        replies = list_replies(request.state.votes)
    if intervention := recorded.intervention:
        return intervention._replace(replies=replies)
    if withdrawal := request.withdrawal:  # Its entry is written after the task has been woken.
        return Ending("withdrawn", replies, by=withdrawal.by.name, note=withdrawal.note or "")
    if row.responded_at is not None and (row.responded_by or outcome is None):
        return _build_answered_ending(request, row, outcome, replies)
    if outcome is not None:
        return _convert_outcome(outcome, replies, row.chosen_options)
    return _read_unrecorded_ending(request)._replace(replies=replies)


def _build_answered_ending(
    request: StoredRequest, row: RequestRow, outcome: Outcome | None, replies: tuple[CountedAnswer, ...]
) -> Ending:
    """Return the ending of a request whose row has the last answer."""
    if row.responded_by is None:
        return Ending("answered", chosen_options=row.chosen_options, timedout=True)
    has_failed = outcome is None and request.record.state == "failed"
    if has_failed and row.chosen_options == (REJECT,) and has_requested_changes(request.record):
        reply = CountedAnswer(row.responded_by["name"], row.chosen_options, row.responded_at)
        return Ending("revision_failed", (reply,))
    if outcome is None and isinstance(decision := request.decision_in_row, Counted):
        rules = request.state.policy if request.state and isinstance(decision, Approved) else None
        replies = list_replies(seat_votes(rules, decision.votes) if rules else decision.votes)
        if request.is_being_revised:
            return Ending("revising", replies)
        if isinstance(decision, Approved | Rejected):
            return Ending("approved" if isinstance(decision, Approved) else "rejected", replies)
        return _read_unrecorded_ending(request)._replace(replies=replies)
    # Users may be able to edit the outcome XCom, so it counts only if it agrees with the row.
    if not replies or replies[-1].options != row.chosen_options or outcome is None:
        replies = (CountedAnswer(row.responded_by["name"], row.chosen_options, row.responded_at),)
    if outcome is not None and outcome["outcome"] in ("superseded", "refused", "rejected"):
        return Ending(outcome["outcome"], replies)
    return Ending("answered", replies)


def _list_recorded_replies(outcome: Outcome) -> tuple[CountedAnswer, ...]:
    try:
        if votes := _VOTES.validate_python(outcome.get("votes") or ()):
            return list_replies(votes)
        # With a custom XCom backend, only the voters are known.
        voters = _VOTERS.validate_python(outcome.get("voters") or ())
    except ValidationError:
        return ()
    return convert_voters(voters, delegators={})


def _convert_outcome(
    outcome: Outcome, replies: tuple[CountedAnswer, ...], row_options: Sequence[str] = ()
) -> Ending:
    answer = outcome.get("answer")
    options = answer.get("chosen_options") if isinstance(answer, Mapping) else None
    details = entries.Outcome(
        outcome=outcome["outcome"],
        chosen_options=list(map(str, options or ())),
        timedout=bool(outcome.get("timedout")),
    )
    ending = build_recorded_ending(details, replies, row_options)
    return ending._replace(note=str(outcome.get("explanation") or ""))


def _read_unasked_ending(request: StoredRequest, outcome: Outcome | None) -> Ending:
    if request.status is not RequestStatus.OVER:
        return Ending("not_created")
    if outcome is not None:
        return _convert_outcome(outcome, _list_recorded_replies(outcome))
    return Ending("failed_unasked" if request.record.state == "failed" else "finished_unasked")


def _read_unrecorded_ending(request: StoredRequest) -> Ending:
    """Explain why a task has finished without an answer or an outcome."""
    record = request.record
    if record.state == "skipped":
        run_deadline = request.run_deadline
        if run_deadline and record.updated_at and run_deadline <= record.updated_at:
            return Ending("run_timed_out")
    if record.state == "failed":
        reason = xcoms.read_task_xcoms([record], keys.XCom.NOT_OPENED).get(request.task_key)
        if isinstance(reason, str):
            return Ending("not_opened", note=reason)
    if has_timed_out(record):
        return Ending("timed_out", timedout=True)
    return Ending(f"task_{record.state}")
