"""What a task must know before it applies its timeout. These functions block on the database."""

from __future__ import annotations

from airflow_handoff._airflow.plugin_calls import UnprocessedAnswers
from airflow_handoff._store import tickets
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.server.services.tasks import past_events


def describe_unprocessed_answers(record: RequestRecord) -> UnprocessedAnswers:
    """Describe the answers that the calling task has not seen."""
    ticket_count = len(tickets.read_tickets(record))
    is_in_row = bool(record.row and record.row.responded_by)
    events = past_events.read_past_events(record)
    return UnprocessedAnswers(
        tickets=ticket_count + is_in_row,
        is_in_row=is_in_row,
        events=[past_events.drop_values(event).serialize() for event in events],
    )
