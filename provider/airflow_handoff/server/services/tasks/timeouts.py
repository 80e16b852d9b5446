"""What a task must know before it applies its timeout. These functions block on the database."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._airflow.plugin_calls import UnprocessedAnswers
from airflow_handoff._store import tickets
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.recovery import assess_past_events, list_user_names
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import past_events


def describe_unprocessed_answers(record: RequestRecord) -> UnprocessedAnswers:
    """Describe the answers that the calling task has not seen."""
    ticket_count = len(tickets.read_tickets(record))
    is_in_row = bool(record.row and record.row.responded_by)
    events = past_events.read_past_events(record)
    request = StoredRequest.from_record_ignoring_errors(record)
    # Workers before 0.8 read only the names.
    turned_away = [
        event
        for event in events
        if event.kind == "turned_away"
        and not event.is_cleared
        and event.question_number == request.question_number
    ]
    objections: Sequence[PastEvent] = ()
    if request.state is not None:
        objections = assess_past_events(events, request.state, seen_try=record.try_number).against_timeout
    return UnprocessedAnswers(
        tickets=ticket_count + is_in_row,
        is_in_row=is_in_row,
        events=[past_events.drop_values(event).serialize() for event in events],
        turned_away=list_user_names(turned_away),
        earlier_objectors=list_user_names(objections),
    )
