"""Find the users whose answer to the open question was not saved. This blocks on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, tickets
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import TurnedAway
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks.past_events import find_unanswered_tickets
from airflow_handoff.server.services.tasks.recovery import MAX_ENTRIES


def has_unreleased_ticket(log_entries: Sequence[AnyLogEntry]) -> bool:
    """Return whether :func:`read_turned_away` can find anyone for the task instance of these entries."""
    all_tickets = audit_log.filter_by_kind(log_entries, entries.Ticket)
    is_released = {(entry.details.ti_id, entry.details.key): entry.details.released for entry in all_tickets}
    return not all(is_released.values())


def read_turned_away(request: StoredRequest) -> list[TurnedAway]:
    """Return the users who have not answered since. An answer that is still waiting is not turned away."""
    record = request.record
    attempt_ids = {record.ti_id}
    if record.try_number > 1:
        attempt_ids.update(attempt.id for attempt in attempts.read_attempts(record).current)
    log_entries = reading.read_entries(request.task_key, Event.TICKET, Event.ANSWER, limit=MAX_ENTRIES)
    unanswered = find_unanswered_tickets(
        [entry for entry in log_entries if entry.details.ti_id in attempt_ids]
    )
    if not unanswered:
        return []
    ignored_keys = {tickets.WITHDRAWAL_KEY, *(ticket.key for ticket in tickets.read_tickets(record))}
    last_tries = {}
    for entry in sorted(unanswered, key=lambda entry: entry.logged_at):
        ticket = entry.details
        if ticket.key not in ignored_keys and ticket.question_number == request.question_number:
            user = Respondent.from_value(ticket.respondent.model_dump() if ticket.respondent else entry.owner)
            last_tries[entry.owner] = TurnedAway(user=user, tried_at=ticket.arrived_at or entry.logged_at)
    return list(last_tries.values())


def describe_turned_away(record: RequestRecord) -> list[dict[str, Any]]:
    """Return those users to the calling task, which notifies them."""
    request = StoredRequest.from_record_ignoring_errors(record)
    return [entry.model_dump(mode="json") for entry in read_turned_away(request)]
