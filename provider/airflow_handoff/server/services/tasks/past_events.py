"""Read what has happened to a task's requests. ``hitl/recovery.py`` decides what follows from it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.attempts import Attempt
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff._store.records import RequestRecord, RequestRow
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.question import COMMENT, FINAL_KEY, SEEN_KEY, Answer, Respondent, drop_comment
from airflow_handoff.server.services.audit import corrected_cells, reading, submitted_values
from airflow_handoff.server.services.tasks.recovery import MAX_ENTRIES, read_attempt_entries

_EVENTS = (Event.ANSWER, Event.TICKET, Event.WITHDRAWN, Event.OUTCOME)


def describe_past_events(record: RequestRecord, after_try: int) -> dict[str, Any]:
    """Return the events for a task that begins again. Only those since the last clear have form values."""
    events = read_past_events(record, after_try)
    return {"events": [(drop_values(event) if event.is_cleared else event).serialize() for event in events]}


def describe_cleared_item_events(record: RequestRecord, digest: str) -> dict[str, Any]:
    """Return the events of one question at all map indexes, because a clear can reorder the items."""
    if not attempts.read_attempts(record).cleared:
        return {"events": []}
    log_entries = audit_log.read_entries(
        _EVENTS,
        dag_ids=[record.dag_id],
        run_id=record.run_id,
        task_id=record.task_id,
        iteration=record.iteration,
        since=attempts.read_run_creation_time(record.dag_id, record.run_id),
        where=[audit_log.match_digest_or_ticket(digest)],
        limit=MAX_ENTRIES,
    )
    unanswered_ids = {ticket.id for ticket in find_unanswered_tickets(log_entries)}
    events: list[PastEvent] = []
    for entry in log_entries:
        if not isinstance(entry.details, entries.Ticket) or entry.id in unanswered_ids:
            events += list(_convert_entry(entry, events))
    matching = [drop_values(event) for event in events if event.answer.digest == digest]
    return {"events": [replace(event, is_cleared=True).serialize() for event in matching]}


def drop_values(event: PastEvent) -> PastEvent:
    """Return an event without what only counting it needs."""
    answer = event.answer.model_copy(update={"params_input": {}, "comment": None})
    return replace(event, answer=answer, lacks_values=True, row_question=None)


def read_past_events(record: RequestRecord, after_try: int = 0) -> list[PastEvent]:
    """Return the events of all attempts, oldest first. Blocks on the database.

    :param after_try: The last try before a clear, if the task knows of one that the attempts do not show.
    """
    all_attempts = attempts.read_attempts(record)
    current_attempts = [attempt for attempt in all_attempts.current if attempt.try_number > after_try]
    try_numbers = {attempt.id: attempt.try_number for attempt in all_attempts.all}
    current_try_numbers = {attempt.try_number for attempt in current_attempts}
    log_entries = read_attempt_entries(record, *_EVENTS, from_attempts=all_attempts.all)
    unanswered_ids = {ticket.id for ticket in find_unanswered_tickets(log_entries)}
    events: list[PastEvent] = []
    for entry in log_entries:
        if isinstance(entry.details, entries.Ticket) and entry.id not in unanswered_ids:
            continue
        try_number = try_numbers.get(entry.details.ti_id or "", entry.try_number or 0)
        is_cleared = try_number not in current_try_numbers
        new_events = list(_convert_entry(entry, events))
        events += [replace(event, try_number=try_number, is_cleared=is_cleared) for event in new_events]
    row = attempts.read_latest_row(record, current_attempts) if current_attempts else None
    if row is not None and (answered_try := _find_answered_try(row, current_attempts)) is not None:
        return _add_answer_in_row(events, row, answered_try)
    return events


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
    recovery = answer.details.recovery
    if recovery and recovery.call_name and recovery.question_number < ticket.details.question_number:
        return False  # A retry has asked an earlier question of the function again.
    return (answer.details.arrived_at or answer.logged_at) >= (ticket.details.arrived_at or ticket.logged_at)


def _get_ticket_holder(ticket: LogEntry[entries.Ticket]) -> Respondent:
    respondent = ticket.details.respondent  # Releases before 0.6 recorded only the owner.
    return Respondent.from_value(respondent.model_dump() if respondent else ticket.owner or "")


def _convert_entry(entry: AnyLogEntry, earlier_events: Sequence[PastEvent]) -> Iterator[PastEvent]:
    """Yield the events that an entry records."""
    response = Answer(
        chosen_options=(), respondent=reading.get_respondent(entry), responded_at=entry.logged_at
    )
    match entry.details:
        case entries.Answer(chosen_options=list()) as details:
            yield _convert_answer(response, details)
        case entries.Ticket() as details:
            updates = {"digest": details.digest, "responded_at": details.arrived_at or entry.logged_at}
            if details.respondent:
                response = response.model_copy(update={"respondent": _to_respondent(details.respondent)})
            answer = response.model_copy(update=updates)
            yield PastEvent(answer, kind="turned_away", question_number=details.question_number)
        case entries.Withdrawn() as details:
            answer = response.model_copy(update={"comment": details.note, "digest": details.digest})
            yield PastEvent(answer, kind="withdrawal")
        case entries.Outcome() as details:
            yield from _convert_outcome(entry, details, earlier_events)
        case entries.Unreadable() if entry.event != Event.TICKET:
            yield PastEvent(response, kind="unreadable")


def _to_respondent(user: entries.User) -> Respondent:
    return Respondent(id=user.id, name=user.name)


def _convert_answer(response: Answer, details: entries.Answer) -> PastEvent:
    submitted = submitted_values.read_values(details)
    updates = {
        "chosen_options": tuple(details.chosen_options or ()),
        "params_input": submitted.values,
        "comment": details.comment,
        "final": bool(details.final),
        "kept_totals": tuple(details.kept_totals),
        "channel": details.channel,
        "digest": details.digest,
        "responded_at": details.responded_at or response.responded_at,
    }
    event = PastEvent(
        response.model_copy(update=updates),
        level=details.level or 0,
        on_behalf_of=_to_respondent(details.on_behalf_of) if details.on_behalf_of else None,
        delegators=tuple(map(_to_respondent, details.delegators)),
        is_correction=corrected_cells.is_correction(details),
        lacks_values=not submitted.is_complete,
    )
    return _add_recovery_record(event, details.recovery)


def _add_recovery_record(event: PastEvent, recovery: entries.Recovery | None) -> PastEvent:
    if recovery is None:
        return event
    return replace(event, **recovery.model_dump(exclude={"version"}))


def _convert_outcome(
    entry: AnyLogEntry, details: entries.Outcome, earlier_events: Sequence[PastEvent]
) -> Iterator[PastEvent]:
    """Yield a timeout or a withdrawal, and the answers that bypassed the plugin and have no entry."""
    known_choices = {(event.user_name, event.answer.chosen_options) for event in earlier_events}
    for voter in details.voters or ():
        if voter.options and (voter.name, tuple(voter.options)) not in known_choices:
            answer = Answer(
                chosen_options=tuple(voter.options),
                respondent=Respondent.from_value(voter.name),
                responded_at=voter.at,
                digest=details.digest,
            )
            yield PastEvent(answer, lacks_values=True)
    ending = Answer(
        chosen_options=tuple(details.chosen_options or ()),
        responded_at=entry.logged_at,
        digest=details.digest,
    )
    if details.outcome == "withdrawn":  # The API server may have stopped before it wrote its own entry.
        yield PastEvent(ending, kind="withdrawal")
    elif details.timedout or details.outcome == "timed_out":
        timeout = PastEvent(ending, kind="timeout", timeout_outcome=details.outcome, error_name=details.code)
        yield _add_recovery_record(timeout, details.recovery)


def _find_answered_try(row: RequestRow, current_attempts: Sequence[Attempt]) -> int | None:
    """Return the try in which a user gave the row's answer, unless that was before the last clear."""
    if not (row.responded_by and row.responded_at):
        return None
    try_numbers = [
        attempt.try_number
        for attempt in current_attempts
        if keys.decode_earliest_creation_time([attempt.id]) <= row.responded_at
    ]
    return max(try_numbers, default=None)


def _convert_row(row: RequestRow) -> Answer:
    # The row does not show whether its comment field is declared. The task returns the text to such a field.
    is_text = isinstance(row.params_input.get(COMMENT), str)
    omitted_fields = (SEEN_KEY, FINAL_KEY, COMMENT) if is_text else (SEEN_KEY, FINAL_KEY)
    return Answer(
        chosen_options=tuple(row.chosen_options),
        params_input={name: value for name, value in row.params_input.items() if name not in omitted_fields},
        comment=row.params_input[COMMENT] if is_text else None,
        final=row.params_input.get(FINAL_KEY) is True,
        respondent=Respondent.from_value(row.responded_by),
        responded_at=row.responded_at,
    )


def _add_answer_in_row(events: Sequence[PastEvent], row: RequestRow, try_number: int) -> list[PastEvent]:
    """Mark the answer that is in the HITL row, or add it if it bypassed the plugin or its entry is gone."""
    row_answer = _convert_row(row)
    logged_answers = [event for event in events if _has_own_entry(event) and not event.is_cleared]
    latest = logged_answers[-1] if logged_answers else None
    if latest is None or _get_user_and_options(latest.answer) != _get_user_and_options(row_answer):
        return [*events, _build_unlogged_event(row, row_answer, try_number)]
    # Unlike the audit log, the row has a callback's payload, and values of any size.
    updates = {"params_input": row_answer.params_input, "responded_at": row_answer.responded_at}
    answer = latest.answer.model_copy(update=updates)
    completed = replace(latest, answer=answer, is_in_row=True, lacks_values=False)
    return [completed if event is latest else event for event in events]


def _build_unlogged_event(row: RequestRow, answer: Answer, try_number: int) -> PastEvent:
    shown_values = drop_comment({name: field["value"] for name, field in row.fields.items()})
    values = {**shown_values, **answer.params_input}
    return PastEvent(
        answer.model_copy(update={"params_input": values}),
        is_in_row=True,
        row_question={"subject": row.subject, "body": row.body, "options": list(row.options)},
        try_number=try_number,
        is_correction=any(values[name] != value for name, value in shown_values.items()),
    )


def _has_own_entry(event: PastEvent) -> bool:
    """Return whether it is an answer, unless only an outcome lists it, without its channel and its values."""
    return event.kind == "answer" and (event.answer.channel is not None or not event.lacks_values)


def _get_user_and_options(answer: Answer) -> tuple[str | None, tuple[str, ...]]:
    return answer.respondent.id if answer.respondent else None, answer.chosen_options
