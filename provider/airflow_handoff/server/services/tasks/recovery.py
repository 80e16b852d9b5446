"""What a task needs from its earlier attempts, because Airflow clears the resume kwargs on a retry."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Any

from airflow_handoff._airflow.plugin_calls import AttemptsInfo, LastOpening
from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.attempts import Attempt
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.question import find_json_problems
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.audit import reading

MAX_ENTRIES = 5_000
#: The entry for a new run can be this much younger than the run's task instances.
_CLOCK_SLACK = timedelta(seconds=1)
#: The first entry of an attempt can be this much younger than its start date, which the worker reports.
_START_SLACK = timedelta(minutes=1)


def read_attempt_entries(
    record: RequestRecord, *events: str, from_attempts: Sequence[Attempt] | None = None
) -> list[AnyLogEntry]:
    """Read the audit log entries of some attempts, by default all of this task instance.

    :raises FormatTooNew: If a later release wrote one of them.
    """
    if from_attempts is None:
        from_attempts = attempts.read_attempts(record).all
    ids = {attempt.id for attempt in from_attempts}
    try_numbers = {attempt.try_number for attempt in from_attempts}
    since = keys.decode_earliest_creation_time(ids)

    def belongs_to_attempts(entry: AnyLogEntry) -> bool:
        if entry.details.ti_id is not None:
            return entry.details.ti_id in ids
        return entry.try_number in try_numbers and entry.logged_at >= since  # Format version 1

    log_entries = reading.read_entries(record.task_key, *events, limit=MAX_ENTRIES)
    audit_log.require_supported_format(log_entries)
    return list(filter(belongs_to_attempts, log_entries))


def read_attempts_info(record: RequestRecord) -> AttemptsInfo:
    """Describe the attempts since the last clear."""
    all_attempts = attempts.read_attempts(record)
    ids = [attempt.id for attempt in all_attempts.current]
    queued_entries = read_early_callbacks(record.task_key, record)
    return AttemptsInfo(
        ids=ids,
        last_cleared_try=all_attempts.current[0].try_number - 1 if all_attempts.is_mutated else None,
        log_complete=audit_log.is_complete_since(keys.decode_earliest_creation_time(ids) + _CLOCK_SLACK),
        callbacks={entry.details.idempotency or "": entry.details.content_sha256 for entry in queued_entries},
        # In a loop, an earlier iteration may have used a callback that names none.
        has_early_result=any(
            entry.details.status != "progress" and entry.details.iteration == record.iteration
            for entry in queued_entries
        ),
    )


def has_incomplete_log(record: RequestRecord) -> bool:
    """Return whether the task was retried, and the audit log does not reach back to its first try."""
    earlier = attempts.read_attempts(record).current[:-1] if record.try_number > 1 else ()
    start_dates = [attempt.start_date for attempt in earlier if attempt.start_date]
    if not start_dates:
        return False
    created_at = keys.decode_earliest_creation_time([attempt.id for attempt in earlier])
    # The log can be cleaned for one Dag, but a Dag need not have an entry before its first task starts.
    return not (
        audit_log.is_complete_since(created_at + _CLOCK_SLACK)
        and audit_log.is_complete_since(min(start_dates) + _START_SLACK, record.dag_id)
    )


def read_early_callbacks(task_key: TaskKey, record: RequestRecord | None) -> list[LogEntry[entries.Callback]]:
    """Read the early callbacks of this run that no attempt before the last clear has used."""
    log_entries = reading.read_entries(task_key._replace(iteration=None), Event.CALLBACK, limit=MAX_ENTRIES)
    audit_log.require_supported_format(log_entries)
    queued_entries = [
        entry
        for entry in audit_log.filter_by_kind(log_entries, entries.Callback)
        if entry.details.held and entry.details.iteration in (None, task_key.iteration)
    ]
    if not queued_entries:
        return []
    since = read_last_reset_time(task_key, record)
    return [entry for entry in queued_entries if entry.logged_at >= since]


def read_last_reset_time(task_key: TaskKey, record: RequestRecord | None) -> datetime:
    """Return when the run was created, or when the last attempt before a clear ended."""
    cleared_attempts = attempts.read_attempts(record).cleared if record else ()
    end_dates = [
        attempt.end_date
        for attempt in cleared_attempts
        if attempt.end_date and attempt.try_number and attempt.state != "upstream_failed"
    ]
    return max([attempts.read_run_creation_time(task_key.dag_id, task_key.run_id), *end_dates])


def read_notification_threads(record: RequestRecord) -> list[Any]:
    """Return the notification threads of a request that was cleared while pending, or is being retried."""
    task_attempts = attempts.read_attempts(record)
    if len(task_attempts.all) < 2:
        return []
    if state := RequestState.from_kwargs(task_attempts.all[-2].next_kwargs):
        return list(state.threads.items())
    # A failed attempt may have lost its state.
    log_entries = read_attempt_entries(record, Event.ANSWER, from_attempts=task_attempts.current)
    answers = audit_log.filter_by_kind(log_entries, entries.Answer)
    return list(answers[-1].details.threads.items()) if answers else []


def read_last_opening(record: RequestRecord) -> LastOpening | None:
    """Describe what the task asked last, or return ``None`` if the audit log no longer has it."""
    all_attempts = attempts.read_attempts(record)
    events = (Event.REQUESTED, Event.OUTCOME, Event.WITHDRAWN, Event.MARKED, Event.MARKED_SKIPPED)
    log_entries = read_attempt_entries(record, *events, from_attempts=all_attempts.all)
    row = attempts.read_latest_row(record, all_attempts.all)
    if not log_entries:
        return None if row else LastOpening(try_number=None, is_open=False, is_cleared=False, shown=None)
    latest = log_entries[-1]
    try_numbers = {attempt.id: attempt.try_number for attempt in all_attempts.all}
    try_number = try_numbers.get(latest.details.ti_id or "", latest.try_number or 0)
    return LastOpening(
        try_number=try_number,
        is_open=latest.event == Event.REQUESTED,
        is_cleared=try_number < all_attempts.current[0].try_number,
        shown={"subject": row.subject, "body": row.body, "options": list(row.options)} if row else None,
    )


def read_reassignments(record: RequestRecord) -> list[Any]:
    """Return the reassignments as ``[from, to]``, oldest first. They survive a clear."""
    log_entries = audit_log.filter_by_kind(read_attempt_entries(record, Event.REASSIGNED), entries.Reassigned)
    return [
        [entry.details.delegator, entry.details.receiver] for entry in log_entries if entry.details.receiver
    ]


def read_once_results(record: RequestRecord, after_try: int) -> list[dict[str, Any]]:
    """Return the ``name`` of each ``once()`` call that ran, with its ``value`` if that is available.

    A value that Airflow cannot pass to a task is returned as text, under ``json``. So are its ``types``.
    """
    results = []
    log_entries = read_attempt_entries(
        record, Event.ONCE, from_attempts=read_attempts_since_clear(record, after_try)
    )
    for once in (entry.details for entry in audit_log.filter_by_kind(log_entries, entries.Once)):
        result: dict[str, Any] = {"name": once.name}
        if once.has_plain_value:
            result["value"] = once.value
        if once.encrypted is not None:
            with contextlib.suppress(ValueError):
                result["value"] = audit_log.decrypt_value(once.encrypted)
        if "value" in result and find_json_problems(result):
            result = {"name": once.name, "json": json.dumps(result["value"])}
        if once.encrypted_types is not None:
            with contextlib.suppress(ValueError):
                result["types"] = json.dumps(audit_log.decrypt_value(once.encrypted_types))
        results.append(result)
    return results


def read_attempts_since_clear(record: RequestRecord, after_try: int) -> list[Attempt]:
    """Return the attempts since the last clear. *after_try* is the last try before it."""
    return [attempt for attempt in attempts.read_attempts(record).current if attempt.try_number > after_try]
