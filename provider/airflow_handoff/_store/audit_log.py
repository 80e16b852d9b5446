"""Handoff's entries in Airflow's audit log. They are only ever appended."""

from __future__ import annotations

import functools
import json
import operator
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from airflow.models.crypto import get_fernet
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from airflow.utils.session import create_session
from cryptography.fernet import InvalidToken
from sqlalchemy import ARRAY, Integer, Text, and_, func, literal, null, or_, select, tuple_

from airflow_handoff._schema import entries
from airflow_handoff._schema.entries import Details, Unreadable
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._schema.keys import Event
from airflow_handoff._store.records import (
    RequestRecord,
    TaskKey,
    build_iteration_column,
    to_id_column_type,
)
from airflow_handoff._store.sql import (
    MYSQL_MAX_BYTES,
    fetch_rows,
    fetch_scalar,
    get_dialect,
    match_exactly,
    match_time_range,
)
from airflow_handoff.compat.versions import HAS_REGIONS, HAS_STATE_ENTRIES

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

#: The Dag, run, task and map index of an entry, as they are stored.
TaskColumns = tuple[str | None, str | None, str | None, int | None]
_FAILURE_EVENTS = ("failed", "up_for_retry")
_TASKS_PER_QUERY = 200
D_co = TypeVar("D_co", bound=Details, covariant=True)
D = TypeVar("D", bound=Details)


@dataclass(frozen=True)
class LogEntry(Generic[D_co]):
    """An entry of Airflow's audit log."""

    logged_at: datetime
    event: str
    owner: str | None
    dag_id: str | None
    run_id: str | None
    task_id: str | None
    map_index: int | None
    try_number: int | None
    extra: str | None = field(default=None, repr=False)
    iteration: int | None = None
    id: int = 0

    @property
    def task_key(self) -> TaskKey:
        """The task instance, without its loop iteration."""
        index = -1 if self.map_index is None else self.map_index
        return TaskKey(self.dag_id or "", self.run_id or "", self.task_id or "", index)

    @property
    def task(self) -> TaskColumns:
        """The task instance, for :func:`read_task_entries`."""
        return self.dag_id, self.run_id, self.task_id, self.map_index

    @functools.cached_property
    def details(self) -> D_co:
        """The content of ``extra``. Without a more specific type, it can be :class:`Unreadable`."""
        return cast("D_co", entries.parse_details(self.event, self.extra))


#: An entry of any kind.
AnyLogEntry = LogEntry[Details]


def filter_by_kind(log_entries: Iterable[AnyLogEntry], kind: type[D]) -> list[LogEntry[D]]:
    """Return the entries of one kind. Unreadable entries have a kind of their own."""
    return [
        cast("LogEntry[D]", log_entry) for log_entry in log_entries if isinstance(log_entry.details, kind)
    ]


def require_supported_format(log_entries: Iterable[AnyLogEntry]) -> None:
    """Check entries on which a decision depends.

    :raises FormatTooNew: If a later release wrote one of them.
    """
    for log_entry in filter_by_kind(log_entries, Unreadable):
        if log_entry.details.is_too_new:
            raise FormatTooNew(log_entry.details.problem)


def encode_extra(details: Details) -> str:
    """Serialize the details of an entry so that they fit the column."""
    return entries.encode_details(details, MYSQL_MAX_BYTES if get_dialect() == "mysql" else None)


def build_entry(
    details: Details, about: RequestRecord | TaskKey | None, owner: str, display_name: str | None = None
) -> Log:
    """Build an entry for the caller's transaction.

    :param about: An attempt, the key of a task instance that may not exist yet, or ``None``.
    """
    columns: dict[str, Any] = {}
    if isinstance(about, RequestRecord):
        details = details.model_copy()
        details.ti_id = about.ti_id
        columns["try_number"] = about.try_number
        if HAS_REGIONS:
            columns["task_instance_id"] = to_id_column_type(TI.id, about.ti_id)
        about = about.task_key
    if about is not None:
        columns.update(zip(("dag_id", "run_id", "task_id", "map_index"), about, strict=False))
    return Log(
        event=details.event,
        owner=owner,
        owner_display_name=display_name or owner,
        extra=encode_extra(details),
        **columns,
    )


def append_entry(
    details: Details, about: RequestRecord | TaskKey | None, owner: str, display_name: str | None = None
) -> None:
    """Add an :func:`build_entry` in a separate transaction."""
    with create_session(scoped=False) as session:
        session.add(build_entry(details, about, owner, display_name))


def append_failure(record: RequestRecord) -> None:
    """Add the entry with which Airflow logs that an attempt has failed."""
    names = ("dag_id", "run_id", "task_id", "map_index")
    columns: dict[str, Any] = dict(zip(names, record.task_key, strict=False))
    with create_session(scoped=False) as session:
        session.add(Log(event="failed", try_number=record.try_number, **columns))


def is_complete_since(timestamp: datetime, dag_id: str | None = None) -> bool:
    """Return whether the log, or that of a Dag, reaches back to *timestamp*.

    ``airflow db clean`` deletes old entries.
    """
    query = select(Log.id).where(Log.dttm <= timestamp).limit(1)
    return fetch_scalar(query.where(Log.dag_id == dag_id) if dag_id else query) is not None


def can_encrypt() -> bool:
    """Return whether Airflow has a Fernet key. Without one, :func:`encrypt_value` returns plain text."""
    return bool(get_fernet().is_encrypted)


def encrypt_value(value: Any) -> str:
    """Encrypt a JSON value with Airflow's Fernet key, to hide it from readers of the audit log."""
    return str(get_fernet().encrypt(json.dumps(value).encode()).decode())


def decrypt_value(text: str) -> Any:
    """Reverse :func:`encrypt_value`, also for plain text from before Airflow had a key.

    :raises ValueError: If the key was replaced or removed.
    """
    try:
        return json.loads(get_fernet().decrypt(text.encode()))
    except InvalidToken:
        return json.loads(text)  # A token of another key is not valid JSON.


def read_audited_dags(events: Sequence[str]) -> set[str]:
    """Return the IDs of the Dags that have entries of *events*."""
    query = select(Log.dag_id).where(Log.event.in_(events), Log.dag_id.is_not(None)).distinct()
    return {dag_id for (dag_id,) in fetch_rows(query)}


def read_entries(
    events: Sequence[str],
    *,
    dag_ids: Sequence[str] | None,
    own_entries: tuple[entries.User, Sequence[str]] | None = None,
    run_id: str | None = None,
    task_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    after_try: int | None = None,
    since: datetime | None = None,
    until: datetime | None = None,
    after: tuple[datetime, int] | None = None,
    where: Sequence[Any] = (),
    limit: int,
    offset: int = 0,
) -> list[AnyLogEntry]:
    """Read the entries of *events* for the given Dags (``None`` for all), oldest first.

    :param own_entries: A user, and further Dags for which only the entries with their name or ID are read.
    :param map_index: -1 for an unmapped task.
    :param iteration: The loop iteration. Defaults to all.
    :param after_try: Read only the entries of later attempts.
    :param after: Read only the entries after this time and ID.
    :param where: Further SQL conditions.
    """
    is_readable: ColumnElement[bool] = Log.dag_id.is_not(None)
    if dag_ids is not None:
        is_readable = Log.dag_id.in_(dag_ids)
    if own_entries is not None:
        user, own_dag_ids = own_entries
        has_id = Log.extra.contains(f'"respondent": {{"id": {json.dumps(user.id)}', autoescape=True)
        is_readable |= Log.dag_id.in_(own_dag_ids) & ((Log.owner == user.name) | has_id)
    is_one_task = dag_ids is not None and run_id is not None and task_id is not None
    is_wanted = match_task_events(events) if is_one_task else Log.event.in_(events)
    conditions = [is_wanted, is_readable, *where]
    if run_id is not None:
        conditions.append(match_exactly(Log.run_id, run_id))
    if task_id is not None:
        conditions.append(match_exactly(Log.task_id, task_id))
    if iteration is not None:
        conditions.append(_select_entry_iteration() == iteration)
    if map_index == -1:
        conditions.append(func.coalesce(Log.map_index, -1) == -1)
    elif map_index is not None:  # Only a plain comparison can use the index.
        conditions.append(Log.map_index == map_index)
    if after_try is not None:
        conditions.append(Log.try_number > after_try)
    conditions += match_time_range(Log.dttm, since, until)
    if after is not None:
        last_time, last_id = after
        conditions += [Log.dttm >= last_time, or_(Log.dttm > last_time, Log.id > last_id)]
    return read_matching_entries(*conditions, limit=limit, offset=offset)


def match_task_events(events: Sequence[str], log_table: Any = Log) -> ColumnElement[bool]:
    """Match *events* in a query that also selects tasks.

    ``lower()`` keeps the database from reading the index on the event, which has the entries of all Dags.
    """
    return func.lower(log_table.event).in_(events)


def match_digest_or_ticket(digest: str) -> ColumnElement[bool]:
    """Select the entries about one question, and all tickets, because a release has no digest."""
    return or_(Log.extra.contains(digest, autoescape=True), Log.event == Event.TICKET)


def read_task_entries(
    tasks: Iterable[TaskColumns], events: Sequence[str], where: Sequence[Any] = ()
) -> list[AnyLogEntry]:
    """Read all entries of *events* for some task instances that meet the SQL conditions, oldest first."""
    log_entries: list[AnyLogEntry] = []
    for batch_condition in _match_tasks_in_batches(tasks, events):
        log_entries += _fetch_entries(_select_entries().where(batch_condition, *where))
    return sorted(log_entries, key=lambda entry: (entry.logged_at, entry.id))


def find_retried_tasks(tasks: Iterable[TaskColumns], events: Sequence[str]) -> set[TaskColumns]:
    """Return the task instances that have entries of *events* from a second or later attempt."""
    query = select(Log.dag_id, Log.run_id, Log.task_id, Log.map_index).where(Log.try_number > 1)
    return {
        tuple(row)
        for batch_condition in _match_tasks_in_batches(tasks, events)
        for row in fetch_rows(query.where(batch_condition))
    }


def find_entries_before_failure(log_entries: Sequence[AnyLogEntry]) -> set[int]:
    """Return the IDs of those entries after which the process that caused them failed, according to Airflow.

    Marking a task as failed does not count.
    """
    if not HAS_STATE_ENTRIES:
        return _find_entries_before_same_try_failed(log_entries)
    rows_by_task = _read_rows_by_task(log_entries, ("running", "success", *_FAILURE_EVENTS))
    entry_ids = set()
    for log_entry in log_entries:
        earlier_events = [row.event for row in rows_by_task[log_entry.task] if row.id < log_entry.id]
        later_events = [row.event for row in rows_by_task[log_entry.task] if row.id > log_entry.id]
        if earlier_events[-1:] == ["running"] and later_events and later_events[0] in _FAILURE_EVENTS:
            entry_ids.add(log_entry.id)
    return entry_ids


def _find_entries_before_same_try_failed(log_entries: Sequence[AnyLogEntry]) -> set[int]:
    """Without entries for starts and successes, a failure could belong to a later run with the same ID."""
    rows_by_task = _read_rows_by_task(log_entries, ("failed", Event.REQUESTED, Event.OUTCOME), Log.try_number)
    entry_ids = set()
    for log_entry in log_entries:
        later_rows = [row for row in rows_by_task[log_entry.task] if row.id > log_entry.id]
        if not later_rows or tuple(later_rows[0][1:3]) != ("failed", log_entry.try_number):
            continue
        if not _was_run_deleted(log_entry, before_id=later_rows[0].id):
            entry_ids.add(log_entry.id)
    return entry_ids


def _read_rows_by_task(
    log_entries: Sequence[AnyLogEntry], events: Sequence[str], *columns: Any
) -> defaultdict[TaskColumns, list[Any]]:
    """Read the ID, the event and *columns* of the entries of the same tasks, in the order of their IDs."""
    query = select(Log.id, Log.event, *columns, Log.dag_id, Log.run_id, Log.task_id, Log.map_index)
    rows_by_task: defaultdict[TaskColumns, list[Any]] = defaultdict(list)
    for batch_condition in _match_tasks_in_batches([entry.task for entry in log_entries], events):
        for row in sorted(fetch_rows(query.where(batch_condition))):
            rows_by_task[tuple(row[-4:])].append(row)
    return rows_by_task


def _was_run_deleted(log_entry: AnyLogEntry, before_id: int) -> bool:
    query = select(Log.id).filter_by(dag_id=log_entry.dag_id, run_id=log_entry.run_id, event="delete_dag_run")
    return bool(fetch_rows(query.where(Log.id.between(log_entry.id, before_id)).limit(1)))


def _match_tasks_in_batches(
    tasks: Iterable[TaskColumns], events: Sequence[str]
) -> Iterator[ColumnElement[bool]]:
    """Yield conditions that together match the entries of *events* for some task instances."""
    columns = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index)
    is_wanted = match_task_events(events)
    remaining_tasks = set(tasks)
    complete_tasks = {task for task in remaining_tasks if None not in task}
    if get_dialect() == "postgresql" and complete_tasks:
        # Building and planning a long condition would take longer than reading the entries.
        types = (Text, Text, Text, Integer)
        values_by_column = zip(*complete_tasks, strict=True)
        arrays: list[Any] = [
            literal(list(values), ARRAY(column_type))
            for values, column_type in zip(values_by_column, types, strict=True)
        ]
        yield tuple_(*columns).in_(select(*map(func.unnest, arrays))) & is_wanted
        remaining_tasks -= complete_tasks
    task_list = list(remaining_tasks)
    # SQLite uses no index for a list of tuples, and limits the depth of an expression.
    for start in range(0, len(task_list), _TASKS_PER_QUERY):
        batch = task_list[start : start + _TASKS_PER_QUERY]
        task_conditions = (and_(*map(operator.eq, columns, task)) for task in batch)
        yield or_(*task_conditions) & is_wanted


def match_backed_up_events() -> ColumnElement[bool]:
    """Match Handoff's entries and Airflow's entries for answers. The prefix also covers later releases."""
    return Log.event.startswith("handoff_", autoescape=True) | (Log.event == Event.AIRFLOW_ANSWER)


def read_raw_entries(
    dag_id: str | None, after_id: int, limit: int, *, requires_dag: bool = False, where: Sequence[Any] = ()
) -> list[Mapping[str, Any]]:
    """Read the columns of all of Handoff's entries and Airflow's entries for answers, in the order of IDs.

    :param requires_dag: Whether to omit the entries that belong to no Dag.
    :param where: SQL conditions for those that belong to one.
    """
    task = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number)
    query = select(
        Log.id, Log.dttm.label("when"), Log.event, Log.owner, Log.owner_display_name, *task, Log.extra
    )
    query = query.where(match_backed_up_events(), Log.id > after_id)
    if where:
        query = query.where(Log.dag_id.is_(None) | and_(*where))
    if dag_id is not None:
        query = query.where(match_exactly(Log.dag_id, dag_id))
    if requires_dag:
        query = query.where(Log.dag_id.is_not(None))
    return [row._mapping for row in fetch_rows(query.order_by(Log.id).limit(limit))]


def read_matching_entries(*conditions: Any, limit: int | None = None, offset: int = 0) -> list[AnyLogEntry]:
    """Read the entries that match SQL conditions, oldest first."""
    page = select(Log.id).where(*conditions).order_by(Log.dttm, Log.id).limit(limit).offset(offset).subquery()
    log_entries = _fetch_entries(_select_entries().join(page, page.c.id == Log.id))
    return sorted(log_entries, key=lambda entry: (entry.logged_at, entry.id))


def _select_entries() -> AnySelect:
    task = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number)
    query = select(Log.dttm, Log.event, Log.owner, *task, Log.extra, _select_entry_iteration(), Log.id)
    return query.execution_options(include_all_attempts=True)


def _fetch_entries(query: AnySelect) -> list[AnyLogEntry]:
    return [LogEntry(logged_at or datetime.now(UTC), *columns) for logged_at, *columns in fetch_rows(query)]


def _select_entry_iteration() -> Any:
    """Select the loop iteration of an entry, whose attempt may have finished."""
    if not HAS_REGIONS:
        return null()
    log_model: Any = Log
    return (
        select(build_iteration_column())
        .where(TI.id == log_model.task_instance_id)
        .correlate(Log)
        .scalar_subquery()
    )
