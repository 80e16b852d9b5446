"""Find the decisions of a mapped or looping task that are older than one of its instances."""

from __future__ import annotations

from collections.abc import Sequence

from airflow.models.log import Log
from sqlalchemy import func, select

from airflow_handoff._schema.keys import Event, decode_earliest_creation_time
from airflow_handoff._store import audit_log
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._store.sql import fetch_rows

_MAX_DECISIONS = 100


def filter_created_after_outcome(records: Sequence[RequestRecord]) -> list[RequestRecord]:
    """Return the instances that were created after any instance of their task had recorded an outcome."""
    if not records:
        return []
    task = (Log.dag_id, Log.run_id, Log.task_id)
    query = select(*task, func.min(Log.dttm)).where(
        audit_log.match_task_events([Event.OUTCOME]),
        Log.dag_id.in_({record.dag_id for record in records}),
        Log.run_id.in_({record.run_id for record in records}),
        Log.task_id.in_({record.task_id for record in records}),
    )
    first_times = {tuple(key): logged_at for *key, logged_at in fetch_rows(query.group_by(*task))}
    return [
        record
        for record in records
        if record.task_key[:3] in first_times
        and first_times[record.task_key[:3]] < decode_earliest_creation_time([record.ti_id])
    ]


def read_decisions_before(record: RequestRecord, digest: str | None) -> list[audit_log.AnyLogEntry]:
    """Read the answers and outcomes of an instance's iteration from before its attempt, at any map index.

    :param digest: Selects those about one question.
    """
    markers = [f'"digest": "{digest}"'] if digest else []
    if record.iteration:
        markers.append(f'"iteration": {record.iteration},')
    return audit_log.read_entries(
        (Event.ANSWER, Event.OUTCOME),
        dag_ids=[record.dag_id],
        run_id=record.run_id,
        task_id=record.task_id,
        until=decode_earliest_creation_time([record.ti_id]),
        where=[Log.extra.contains(marker, autoescape=True) for marker in markers],
        limit=_MAX_DECISIONS,
    )
