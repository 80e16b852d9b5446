"""The attempts of a task instance, and which of them follow its last clear.

A stored record counts only if it belongs to one of these attempts. Names cannot decide that: a deleted run's
ID can be reused, SQLite also reuses ``dag_run.id``, and Airflow 3.4 labels a clear as a retry.
"""

from __future__ import annotations

import importlib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any
from uuid import UUID

from airflow import settings
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from airflow.utils.session import create_session
from sqlalchemy import JSON, func, insert, select, type_coerce

from airflow_handoff._schema import envelopes, keys
from airflow_handoff._schema.keys import Event, decode_earliest_creation_time
from airflow_handoff._store import audit_log, dags
from airflow_handoff._store.records import (
    INSTANCE_KEY_COLUMNS,
    RequestRecord,
    RequestRow,
    build_iteration_column,
    build_map_index_column,
    list_row_columns,
    parse_request_row,
    to_id_column_type,
)
from airflow_handoff._store.sql import fetch_rows, open_read_session
from airflow_handoff.compat.versions import HAS_REGIONS

_RECORDS_PER_QUERY = 100
_MAX_DECISIONS = 100


@dataclass(frozen=True)
class Attempt:
    """One try of a task instance."""

    id: str
    try_number: int
    max_tries: int
    state: str | None
    end_date: datetime | None
    dag_version_id: UUID | str | None
    next_kwargs: Any
    start_date: datetime | None = None

    @property
    def was_suspended(self) -> bool:
        """Whether it ended while waiting, which only a user can cause. Resuming adds an event or error."""
        kwargs = self.next_kwargs
        if not isinstance(kwargs, Mapping) or not kwargs:
            return False
        return {"event", "error"}.isdisjoint(envelopes.unwrap_mapping(kwargs))


@dataclass(frozen=True)
class Attempts:
    """All attempts of a task instance, oldest first, split at its last clear.

    :param is_mutated: Whether a cluster policy may have changed ``max_tries``.
    """

    cleared: tuple[Attempt, ...]
    current: tuple[Attempt, ...]
    is_mutated: bool = False

    @property
    def all(self) -> tuple[Attempt, ...]:
        """Every attempt."""
        return (*self.cleared, *self.current)


def read_attempts(record: RequestRecord) -> Attempts:
    """Read the attempts of a task instance."""
    return _split_at_last_clear(record, _read_sorted_attempts([record]).get(record.ti_id, []))


def read_attempt_ids_by_request(records: Sequence[RequestRecord]) -> dict[str, list[list[str]]]:
    """Map each current attempt to all attempts of its task instance, oldest first and split at each clear."""
    attempts_by_id: dict[str, list[Attempt]] = {}
    for start in range(0, len(records), _RECORDS_PER_QUERY):
        attempts_by_id |= _read_sorted_attempts(records[start : start + _RECORDS_PER_QUERY])
    ids_by_request = {}
    for record in records:
        requests: list[list[str]] = []
        remaining: Sequence[Attempt] = attempts_by_id.get(record.ti_id, ())
        if remaining and record.state == "up_for_retry" and not HAS_REGIONS:  # It has no number yet.
            remaining = [*remaining[:-1], replace(remaining[-1], try_number=record.try_number + 1)]
        while remaining:
            attempts = _split_at_last_clear(record, remaining)
            requests.insert(0, [attempt.id for attempt in attempts.current])
            remaining = attempts.cleared
        ids_by_request[record.ti_id] = requests or [[record.ti_id]]
    return ids_by_request


def _split_at_last_clear(record: RequestRecord, attempts: Sequence[Attempt]) -> Attempts:
    first_current = max(len(attempts) - 1, 0)
    is_mutated = first_current > 0 and _may_have_mutated_tries(record, attempts[0])
    is_retry = _is_mutated_retry if is_mutated else _is_retry
    while first_current > 0 and is_retry(record, attempts[first_current - 1], attempts[first_current]):
        first_current -= 1
    return Attempts(tuple(attempts[:first_current]), tuple(attempts[first_current:]), is_mutated)


def _may_have_mutated_tries(record: RequestRecord, first: Attempt) -> bool:
    """Return whether a ``task_instance_mutation_hook`` is installed, or has left its trace."""
    if not getattr(settings.task_instance_mutation_hook, "is_noop", False):
        return True
    if first.try_number != 1 or first.dag_version_id is None:
        return False
    return first.max_tries > _read_retries(record, first)


def _read_retries(record: RequestRecord, attempt: Attempt) -> int:
    return dags.read_retries(record.dag_id, str(attempt.dag_version_id), record.task_id)


def _read_sorted_attempts(records: Sequence[RequestRecord]) -> dict[str, list[Attempt]]:
    """Return the attempts of each task instance that still exists, by the ID of its current one."""
    key_names = ("dag_id", "run_id", *INSTANCE_KEY_COLUMNS)
    ti_columns = TI.__table__.c
    key_query = select(ti_columns.id, *(ti_columns[name] for name in key_names)).where(
        ti_columns.id.in_([to_id_column_type(TI.id, record.ti_id) for record in records])
    )
    attempts_by_key = defaultdict[tuple[Any, ...], list[Attempt]](list)
    with open_read_session() as session:
        keys_by_id = {str(ti_id): tuple(key) for ti_id, *key in session.execute(key_query)}
        if not keys_by_id:
            return {}
        values_by_name = dict(zip(key_names, zip(*keys_by_id.values(), strict=True), strict=True))
        for id_column in _list_attempt_id_columns():
            columns = id_column.table.c
            query = select(
                *(columns[name] for name in key_names),
                id_column,
                columns.try_number,
                columns.max_tries,
                columns.state,
                columns.end_date,
                columns.dag_version_id,
                type_coerce(columns.next_kwargs, JSON),
                columns.start_date,
            )
            # SQLite would use no index for a list of tuples.
            query = query.where(*(columns[name].in_(set(values)) for name, values in values_by_name.items()))
            for row in session.execute(query):
                ti_id, *fields = row[len(key_names) :]
                attempts_by_key[tuple(row[: len(key_names)])].append(Attempt(str(ti_id), *fields))
    for attempts in attempts_by_key.values():
        attempts.sort(key=lambda attempt: (attempt.try_number, attempt.id in keys_by_id))
    return {ti_id: attempts_by_key[key] for ti_id, key in keys_by_id.items()}


def _is_retry(record: RequestRecord, previous: Attempt, attempt: Attempt) -> bool:
    """Return whether *attempt* is an automatic retry of *previous*. If in doubt, it is not."""
    if attempt.max_tries != previous.max_tries or attempt.try_number != previous.try_number + 1:
        return False
    if previous.state in ("success", "skipped") or previous.was_suspended:
        return False
    if attempt.dag_version_id in (None, previous.dag_version_id):
        return True
    # A clear sets max_tries to try_number + retries, which is the old value if retries was lowered to match.
    return previous.try_number + _read_retries(record, attempt) != attempt.max_tries


def _is_mutated_retry(record: RequestRecord, previous: Attempt, attempt: Attempt) -> bool:
    """Like :func:`_is_retry`, if a hook may raise ``max_tries``. A clear overwrites what the hook has set."""
    if attempt.dag_version_id is None or attempt.dag_version_id != previous.dag_version_id:
        return _is_retry(record, previous, attempt)
    if not previous.try_number <= previous.max_tries <= attempt.max_tries:
        return False
    if previous.try_number + _read_retries(record, attempt) == attempt.max_tries:
        return False
    return _is_retry(record, previous, replace(attempt, max_tries=previous.max_tries))


def read_current_states(dag_id: str, run_id: str, task_id: str) -> dict[str, str | None]:
    """Return the state of each instance of a task, by the ID of its current attempt."""
    query = select(TI.id, TI.state).where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id)
    return {str(ti_id): state for ti_id, state in fetch_rows(query)}


def read_run_creation_time(dag_id: str, run_id: str) -> datetime:
    """Return when a Dag run was created. Airflow 3.1 has no column for it."""
    ids: list[Any] = []
    with open_read_session() as session:
        for column in _list_attempt_id_columns():
            ids += session.scalars(select(column).filter_by(dag_id=dag_id, run_id=run_id))
    return keys.decode_earliest_creation_time(ids)


def read_latest_row(record: RequestRecord, attempts: Iterable[Attempt]) -> RequestRow | None:
    """Return the latest HITL row. Before Airflow 3.4 it moves to each new attempt, even after a clear."""
    from airflow.models.hitl import HITLDetail

    if record.row is not None or not HAS_REGIONS:
        return record.row
    columns = HITLDetail.__table__.c
    query = select(*list_row_columns(columns)).where(
        columns.ti_id.in_([UUID(attempt.id) for attempt in attempts])
    )
    return max(map(parse_request_row, fetch_rows(query)), key=lambda row: row.created_at, default=None)


def copy_latest_row(record: RequestRecord) -> None:
    """Give a retry that has no HITL row that of its request, as Airflow did before 3.4.

    Airflow lists only the rows of current attempts, so the request still appears once.
    """
    from airflow.models.hitl import HITLDetail

    table: Any = HITLDetail.__table__
    ids = [to_id_column_type(TI.id, attempt.id) for attempt in read_attempts(record).current]
    own_id = to_id_column_type(TI.id, record.ti_id)
    with create_session(scoped=False) as session:
        rows = session.execute(select(table).where(table.c.ti_id.in_(ids))).all()
        if rows and all(row.ti_id != own_id for row in rows):
            latest_row = max(rows, key=lambda row: row.created_at)
            values = {name: value for name, value in latest_row._mapping.items() if value is not None}
            session.execute(insert(table).values({**values, "ti_id": own_id}))


def read_successful_instances(
    record: RequestRecord, task_ids: Iterable[str], *, only_current: bool = False
) -> list[tuple[str, int]]:
    """Return the task ID and map index of those tasks in a request's run that succeeded in any attempt.

    :param only_current: Whether to leave out those that were cleared since.
    """
    filters = {"dag_id": record.dag_id, "run_id": record.run_id, "state": "success"}
    names = list(task_ids)
    query = select(TI.task_id, build_map_index_column()).select_from(TI).filter_by(**filters)
    query = query.where(TI.task_id.in_(names))
    if record.iteration:
        query = query.where(func.coalesce(build_iteration_column(), record.iteration) == record.iteration)
    if only_current:
        return [(task_id, map_index) for task_id, map_index in fetch_rows(query)]
    rows = fetch_rows(query.execution_options(include_all_attempts=True))
    for id_column in _list_attempt_id_columns()[1:]:
        columns = id_column.table.c
        query = select(columns.task_id, columns.map_index).filter_by(**filters)
        rows += fetch_rows(query.where(columns.task_id.in_(names)))
    return sorted({(task_id, map_index) for task_id, map_index in rows})


def _list_attempt_id_columns() -> list[Any]:
    """Return the attempt ID column of each table that holds attempts."""
    if HAS_REGIONS:
        return [TI.__table__.c.id]
    history = importlib.import_module("airflow.models.taskinstancehistory").TaskInstanceHistory
    return [TI.__table__.c.id, history.__table__.c.task_instance_id]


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
