"""Read what earlier attempts leave standing for a pending request. These functions block on the database."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EarlierAttempts,
    EarlierDecision,
    select_earlier_decision,
)
from airflow_handoff.hitl.presentation.status import Ending, Reply
from airflow_handoff.hitl.question import APPROVE
from airflow_handoff.hitl.recovery import list_lost_objections
from airflow_handoff.server.services.audit import corrected_cells, effects, reading, snapshots
from airflow_handoff.server.services.audit.effects import AnswerEntry
from airflow_handoff.server.services.audit.requests import RecordedRequest, TaskRequests, read_task_requests
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks.past_events import read_past_events


def read_earlier_attempts(request: StoredRequest, recorded: TaskRequests) -> EarlierAttempts:
    """Return the decision before the last clear, and the objections before a retry."""
    if not request.record.is_restarted or (request.state and request.state.callback):
        return EarlierAttempts()
    decision = select_earlier_decision(_list_last_decisions(recorded.cleared), request.question.subject)
    return EarlierAttempts(decision, _read_lost_objections(request, recorded.current))


def describe_earlier_decisions(record: RequestRecord) -> dict[str, Any]:
    """Return the decisions before the last clear to the calling task, whose subject is not known yet."""
    cleared = read_task_requests([record])[record.ti_id].cleared
    return {"decisions": [decision.serialize() for decision in _list_last_decisions(cleared)]}


def _read_lost_objections(request: StoredRequest, recorded: RecordedRequest) -> tuple[PastEvent, ...]:
    record = request.record
    if request.state is None or all(entry.details.ti_id == record.ti_id for entry in recorded.entries):
        return ()
    try:
        events = read_past_events(record)
    except FormatTooNew:  # The timeline reports that entry.
        return ()
    return list_lost_objections(events, request.state, request.call, record.try_number)


def _list_last_decisions(cleared: Sequence[RecordedRequest]) -> list[EarlierDecision]:
    """Return the decisions of the latest request that has any. A pending one may have been cleared since."""
    for request in reversed(cleared):
        if decisions := list(_iter_decisions(request)):
            return decisions
    return []


def _iter_decisions(request: RecordedRequest) -> Iterator[EarlierDecision]:
    outcomes = request.filter_entries(entries.Outcome)
    for outcome in outcomes:
        ending = request.convert_outcome(outcome.details)
        if ending.options or ending.outcome in ("answered", "branched", "answered_by_rule"):
            yield _build_decision(request, ending, outcome)
    # The task may have failed, or have been cleared, before it could process the deciding answer.
    for answer in request.filter_entries(entries.Answer)[-1:]:
        details = answer.details
        is_deciding = not details.is_vote or (details.recovery and details.recovery.rejects)
        if is_deciding and all(outcome.id < answer.id for outcome in outcomes):
            delegator = details.on_behalf_of.name if details.on_behalf_of else None
            options = tuple(details.chosen_options or ())
            reply = Reply(reading.get_respondent(answer).name, options, details.responded_at, delegator)
            yield _build_decision(request, Ending("answered", (reply,)), answer)
    if not request.is_released:
        for mark in request.filter_entries(entries.Marked):
            yield _build_decision(request, Ending("marked", by=mark.owner or ""), mark)


def _build_decision(
    request: RecordedRequest, ending: Ending, entry: LogEntry[entries.Decision]
) -> EarlierDecision:
    snapshot = entry.details.question or request.question
    answered_at = ending.replies[-1].at if ending.replies and not ending.timedout else None
    decision = EarlierDecision(
        ending, answered_at or entry.logged_at, snapshot.subject if snapshot else None, ti_id=request.ti_id
    )
    if ending.options != (APPROVE,):
        return decision
    answers = _list_deciding_answers(request, ending)
    if snapshot is None:  # audit_snapshots is off.
        records = [answer.details.recovery for answer in answers if answer.details.recovery]
        return decision._replace(is_corrected=any(record.is_correction for record in records))
    released_table = snapshot.table if isinstance(entry.details, entries.Outcome) else None
    change_count = _count_changes(answers, released_table)
    return decision._replace(is_corrected=change_count > 0, change_count=change_count)


def _list_deciding_answers(request: RecordedRequest, ending: Ending) -> list[AnswerEntry]:
    """Return the deciding answer, or all votes of its round, because a correction outlives its vote."""
    if not ending.replies:
        return []
    reply = ending.replies[-1]
    answers = request.filter_entries(entries.Answer)
    voter = entries.Voter(name=reply.name, options=list(reply.options), at=reply.at)
    last_answer = effects.find_vote_entry(voter, answers)
    if last_answer is None:
        return []
    if not last_answer.details.is_vote:
        return [last_answer]
    return [answer for answer in answers if _get_round(answer) == _get_round(last_answer)]


def _get_round(answer: AnswerEntry) -> int:
    return answer.details.recovery.question_number if answer.details.recovery else 1


def _count_changes(answers: Sequence[AnswerEntry], released_table: entries.StoredTable | None) -> int:
    """Count the corrected values and the excluded rows. The task has counted those of a released table."""
    places = {
        (correction.field, correction.row, correction.column)
        for answer in answers
        for correction in corrected_cells.read_corrections(answer)
    }
    if released_table is None:
        return len(places)
    table = snapshots.to_shown_table(released_table)
    return table.change_count + sum(field != (table.field or "result") for field, _, _ in places)
