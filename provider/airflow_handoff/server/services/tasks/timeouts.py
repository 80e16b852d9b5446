"""What a task must know before it applies its timeout. These functions block on the database."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from airflow_handoff._airflow.plugin_calls import UnprocessedAnswers
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, tickets
from airflow_handoff._store.attempts import Attempt
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import is_objection
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks.recovery import read_attempt_entries


def describe_unprocessed_answers(record: RequestRecord) -> UnprocessedAnswers:
    """Describe the answers that the calling task has not seen."""
    ticket_count = len(tickets.read_tickets(record))
    is_in_row = bool(record.row and record.row.responded_by)
    all_attempts = attempts.read_attempts(record)
    request = StoredRequest.from_record_ignoring_errors(record)
    turned_away = [
        _get_ticket_holder(ticket)
        for ticket in find_unanswered_tickets(_read_entries(record, all_attempts.current))
        if ticket.details.question_number == request.question_number
    ]
    earlier_entries = _read_entries(record, all_attempts.all[:-1])
    objectors = [
        *_list_objectors(request.state, earlier_entries),
        *map(_get_ticket_holder, find_unanswered_tickets(earlier_entries)),
    ]
    return UnprocessedAnswers(
        tickets=ticket_count + is_in_row,
        is_in_row=is_in_row,
        turned_away=_list_names(turned_away),
        earlier_objectors=_list_names(objectors),
    )


def _read_entries(record: RequestRecord, from_attempts: Sequence[Attempt]) -> list[AnyLogEntry]:
    if not from_attempts:
        return []
    return read_attempt_entries(
        record, Event.TICKET, Event.ANSWER, Event.OUTCOME, from_attempts=from_attempts
    )


def find_unanswered_tickets(log_entries: Sequence[AnyLogEntry]) -> list[LogEntry[entries.Ticket]]:
    """Return the tickets that were not released, and whose user has had no later answer saved."""
    latest_by_key = {
        (entry.details.ti_id, entry.details.key): entry
        for entry in audit_log.filter_by_kind(log_entries, entries.Ticket)
    }
    answers = audit_log.filter_by_kind(log_entries, entries.Answer)
    return [
        ticket
        for ticket in latest_by_key.values()
        if not ticket.details.released and not any(_replaces_ticket(answer, ticket) for answer in answers)
    ]


def _replaces_ticket(answer: LogEntry[entries.Answer], ticket: LogEntry[entries.Ticket]) -> bool:
    if not reading.get_respondent(answer).is_same_as(_get_ticket_holder(ticket)):
        return False
    return (answer.details.arrived_at or answer.logged_at) >= (ticket.details.arrived_at or ticket.logged_at)


def _get_ticket_holder(ticket: LogEntry[entries.Ticket]) -> Respondent:
    respondent = ticket.details.respondent  # Releases before 0.6 recorded only the owner.
    return Respondent.from_value(respondent.model_dump() if respondent else ticket.owner or "")


def _list_objectors(state: RequestState | None, log_entries: Sequence[AnyLogEntry]) -> list[Respondent]:
    """Return who has objected to the default. An answer that bypassed the plugin is only in the outcome."""
    users = [
        reading.get_respondent(entry)
        for entry in audit_log.filter_by_kind(log_entries, entries.Answer)
        if is_objection(state, entry.details.chosen_options or ())
    ]
    for entry in audit_log.filter_by_kind(log_entries, entries.Outcome):
        voters = entry.details.voters or ()
        users += [Respondent.from_value(voter.name) for voter in voters if is_objection(state, voter.options)]
    return users


def _list_names(users: Iterable[Respondent]) -> list[str]:
    return list(dict.fromkeys(user.name for user in users))
