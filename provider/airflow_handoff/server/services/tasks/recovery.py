"""What a task needs from its earlier attempts, because Airflow clears the resume kwargs on a retry."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Any

from airflow_handoff._airflow.plugin_calls import AttemptsInfo
from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.attempts import Attempt
from airflow_handoff._store.audit_log import Line, LogEntry
from airflow_handoff._store.records import RequestRecord, RequestRow, TaskKey
from airflow_handoff.hitl.question import COMMENT, SEEN, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.audit import reading

MAX_ENTRIES = 5_000
#: The entry for a new run can be this much younger than the run's task instances.
_CLOCK_SLACK = timedelta(seconds=1)


def entries_of(record: RequestRecord, *events: str, of: Sequence[Attempt] | None = None) -> list[Line]:
    """Read the audit log entries of some attempts, by default all of this task instance.

    :raises FormatTooNew: If a later release wrote one of them.
    """
    of = attempts.read(record).all if of is None else of
    ids = {one.id for one in of}
    tries = {one.try_number for one in of}
    since = keys.created_at(ids)

    def belongs(entry: Line) -> bool:
        if entry.details.ti_id is not None:
            return entry.details.ti_id in ids
        return entry.try_number in tries and entry.when >= since  # Format version 1

    lines = reading.read_entries(record.coordinates, *events, limit=MAX_ENTRIES)
    audit_log.require_supported(lines)
    return list(filter(belongs, lines))


def describe_attempts(record: RequestRecord) -> AttemptsInfo:
    """Describe the attempts since the last clear."""
    ids = [one.id for one in attempts.read(record).current]
    queued = early_callbacks(record.coordinates, record)
    return AttemptsInfo(
        ids=ids,
        log_complete=audit_log.reaches_back_to(keys.created_at(ids) + _CLOCK_SLACK),
        callbacks={entry.details.idempotency or "": entry.details.content_sha256 for entry in queued},
    )


def early_callbacks(task_key: TaskKey, record: RequestRecord | None) -> list[LogEntry[entries.Callback]]:
    """Read the early callbacks of this run that no attempt before the last clear has used."""
    lines = reading.read_entries(task_key._replace(iteration=None), Event.CALLBACK, limit=MAX_ENTRIES)
    audit_log.require_supported(lines)
    queued = [
        one
        for one in audit_log.only(lines, entries.Callback)
        if one.details.held and one.details.iteration in (None, task_key.iteration)
    ]
    if not queued:
        return []
    since = last_started_over(task_key, record)
    return [entry for entry in queued if entry.when >= since]


def last_started_over(task_key: TaskKey, record: RequestRecord | None) -> datetime:
    """Return when the run was created, or when the last attempt before a clear ended."""
    cleared = attempts.read(record).cleared if record else ()
    ends = [
        one.end_date for one in cleared if one.end_date and one.try_number and one.state != "upstream_failed"
    ]
    return max([attempts.run_created_at(task_key.dag_id, task_key.run_id), *ends])


def threads(record: RequestRecord) -> list[Any]:
    """Return the notification threads of the previous attempt, if it was cleared while pending."""
    previous = attempts.read(record).all[-2:-1]
    state = RequestState.from_kwargs(previous[0].next_kwargs) if previous else None
    return list(state.threads.items()) if state else []


def reassignments(record: RequestRecord) -> list[Any]:
    """Return the reassignments as ``[from, to]``, oldest first. They survive a clear."""
    lines = audit_log.only(entries_of(record, Event.REASSIGNED), entries.Reassigned)
    return [[one.details.delegator, one.details.receiver] for one in lines if one.details.receiver]


def once_results(record: RequestRecord, after_try: int) -> list[dict[str, Any]]:
    """Return the ``name`` of each ``once()`` call that ran, with its ``value`` if that is available."""
    results = []
    lines = entries_of(record, Event.ONCE, of=_current(record, after_try))
    for once in (line.details for line in audit_log.only(lines, entries.Once)):
        result: dict[str, Any] = {"name": once.name}
        if once.has_plain_value:
            result["value"] = once.value
        if once.encrypted is not None:
            with contextlib.suppress(ValueError):
                result["value"] = audit_log.decrypt(once.encrypted)
        results.append(result)
    return results


def answers(record: RequestRecord, after_try: int) -> list[dict[str, Any]]:
    """Return the answers since the last clear, oldest first. The one in the HITL row has ``stands``."""
    current = _current(record, after_try)
    found = list[dict[str, Any]]()
    for entry in entries_of(record, Event.ANSWER, Event.OUTCOME, of=current):
        match entry.details:
            case entries.Answer(chosen_options=list()) as answer:
                found.append(_from_entry(entry, answer))
            case entries.Outcome(kind="approval", outcome="timed_out" | "withdrawn"):
                found.clear()
            case entries.Unreadable():  # It may have replaced or cancelled the earlier votes.
                found.clear()
    row = attempts.latest_row(record, current) if current else None
    if row and row.responded_by and row.responded_at and row.responded_at >= keys.created_at([current[0].id]):
        latest = _from_row(row)
        if found and _choice(found[-1]) == _choice(latest):
            # Unlike the audit log, the row has a callback's payload.
            found[-1].update({name: latest[name] for name in ("stands", "params_input", "responded_at")})
        else:  # The answer bypassed the plugin, or the audit log was cleaned.
            shown = {name: field["value"] for name, field in row.fields.items() if name != COMMENT}
            found.append({**latest, "params_input": {**shown, **latest["params_input"]}})
    return [answer for answer in found if answer["params_input"] is not None]


def _current(record: RequestRecord, after_try: int) -> list[Attempt]:
    return [one for one in attempts.read(record).current if one.try_number > after_try]


def _choice(answer: dict[str, Any]) -> tuple[str, list[str]]:
    return answer["respondent"]["id"], answer["chosen_options"]


def _from_entry(entry: Line, answer: entries.Answer) -> dict[str, Any]:
    respondent = answer.respondent.model_dump() if answer.respondent else entry.who
    return {
        "chosen_options": answer.chosen_options,
        "comment": answer.comment,
        "channel": answer.channel,
        "digest": answer.digest,
        "on_behalf_of": answer.on_behalf_of and answer.on_behalf_of.model_dump(),
        "params_input": None if "params_input" in answer.omitted else answer.params_input or {},
        "respondent": Respondent.of(respondent).model_dump(),
        "responded_at": (answer.responded_at or entry.when).isoformat(),
        "level": answer.level or 0,
    }


def _from_row(row: RequestRow) -> dict[str, Any]:
    # The row does not show whether its comment field is declared. The task returns the text to such a field.
    is_text = isinstance(row.params_input.get(COMMENT), str)
    omitted = (SEEN, COMMENT) if is_text else (SEEN,)
    return {
        "stands": True,
        "chosen_options": list(row.chosen_options),
        "params_input": {name: value for name, value in row.params_input.items() if name not in omitted},
        "comment": row.params_input[COMMENT] if is_text else None,
        "respondent": Respondent.of(row.responded_by).model_dump(),
        "responded_at": row.responded_at and row.responded_at.isoformat(),
        "asked": {"subject": row.subject, "body": row.body, "options": list(row.options)},
    }
