"""What a task must know before it applies its timeout. These functions block on the database."""

from __future__ import annotations

from airflow_handoff._airflow.plugin_calls import UnprocessedAnswers
from airflow_handoff._store import programs, records, tickets
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.recovery import list_objections_to_program, list_user_names
from airflow_handoff.hitl.timeouts import TimeoutAction
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import past_events, recovery


def describe_unprocessed_answers(record: RequestRecord) -> UnprocessedAnswers:
    """Describe the answers that the calling task has not seen."""
    ticket_count = len(tickets.read_tickets(record))
    is_in_row = bool(record.row and record.row.responded_by)
    events = past_events.read_past_events(record)
    return UnprocessedAnswers(
        tickets=ticket_count + is_in_row,
        is_in_row=is_in_row,
        events=[past_events.drop_values(event).serialize() for event in events],
        has_incomplete_log=recovery.has_incomplete_log(record),
    )


def explain_program_obstacle(ti_id: str) -> str:
    """Return why a program must not get its defaults, or an empty string. No Handoff operator runs it."""
    record = records.read_attempt(ti_id)
    if record is None or record.row is None or not programs.is_program_attempt(ti_id):
        return ""
    defaults = tuple(record.row.defaults or ())
    if not TimeoutAction(options=defaults).continues:
        return ""
    request = StoredRequest.from_record_ignoring_errors(record)
    events = past_events.read_past_events(record)
    if objections := list_objections_to_program(events, request.question, defaults, record.try_number):
        reason = f"an answer of {join_with_and(list_user_names(objections))} was not counted"
    elif recovery.has_incomplete_log(record):
        reason = "the audit log was cleaned, and may have had an objection from before the task was retried"
    else:
        return ""
    return f"The default was not applied, because {reason}. Clear the task to ask again."
