"""Handoff's entries in Airflow's audit log. They are only ever appended."""

from __future__ import annotations

import functools
import json
import operator
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from airflow import settings
from airflow.models.crypto import get_fernet
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from airflow.utils.session import create_session
from cryptography.fernet import InvalidToken
from sqlalchemy import and_, func, null, or_, select

from airflow_handoff._store.formats import AUDIT_ENTRY
from airflow_handoff._store.records import (
    RequestRecord,
    TaskKey,
    iteration_column,
    native,
)
from airflow_handoff._store.sql import MYSQL_MAX_BYTES, equals, fetch, reading, within
from airflow_handoff.compat.versions import HAS_REGIONS

#: The fields that are dropped from an oversized entry, in this order. They are listed in ``omitted``.
_OPTIONAL = ("question", "params_input", "encrypted", "value", "votes", "changed", "note", "comment")


@dataclass(frozen=True)
class LogEntry:
    """An entry of Airflow's audit log."""

    when: datetime
    event: str
    who: str | None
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

    @functools.cached_property
    def facts(self) -> Mapping[str, Any]:
        """The JSON object in ``extra``, or an empty one.

        :raises FormatTooNew: If a later release wrote it.
        """
        try:
            found = json.loads(self.extra or "")
        except ValueError:
            return {}
        AUDIT_ENTRY.check(found)
        return found if isinstance(found, dict) else {}


def encode(facts: Mapping[str, Any]) -> str:
    """Serialize the details of an entry so that they fit the column."""
    stored = {"version": AUDIT_ENTRY.version, **facts}
    if settings.engine is None or settings.engine.dialect.name != "mysql":
        return json.dumps(stored)
    for name in _OPTIONAL:
        if name in stored and len(json.dumps(stored, ensure_ascii=False).encode()) > MYSQL_MAX_BYTES:
            del stored[name]
            stored["omitted"] = [*stored.get("omitted", ()), name]
    return json.dumps(stored, ensure_ascii=False)


def entry(
    event: str,
    about: RequestRecord | TaskKey | None,
    who: str,
    facts: Mapping[str, Any],
    display_name: str | None = None,
) -> Any:
    """Build an entry for the caller's transaction.

    :param about: An attempt, the key of a task instance that may not exist yet, or ``None``.
    """
    columns: dict[str, Any] = {}
    if isinstance(about, RequestRecord):
        facts, columns["try_number"] = {"ti_id": about.ti_id, **facts}, about.try_number
        if HAS_REGIONS:
            columns["task_instance_id"] = native(TI.id, about.ti_id)
        about = about.coordinates
    columns.update(zip(("dag_id", "run_id", "task_id", "map_index"), about or (), strict=False))
    return Log(event=event, owner=who, owner_display_name=display_name or who, extra=encode(facts), **columns)


def append(
    event: str,
    about: RequestRecord | TaskKey | None,
    who: str,
    facts: Mapping[str, Any],
    display_name: str | None = None,
) -> None:
    """Add an :func:`entry` in a separate transaction."""
    with create_session(scoped=False) as session:
        session.add(entry(event, about, who, facts, display_name))


def reaches_back_to(at: datetime) -> bool:
    """Return whether the log is complete from *at*. ``airflow db clean`` deletes the oldest entries."""
    with reading() as session:
        return session.scalar(select(Log.id).where(Log.dttm <= at).limit(1)) is not None


def encrypt(value: Any) -> str:
    """Encrypt a JSON value with Airflow's Fernet key, to hide it from readers of the audit log."""
    return str(get_fernet().encrypt(json.dumps(value).encode()).decode())


def decrypt(text: str) -> Any:
    """Reverse :func:`encrypt`.

    :raises ValueError: If the key has changed.
    """
    try:
        return json.loads(get_fernet().decrypt(text.encode()))
    except InvalidToken:
        raise ValueError("The value was encrypted with another Fernet key.") from None


def read_audited_dags(events: Sequence[str]) -> set[str]:
    """Return the IDs of the Dags that have entries of *events*."""
    query = select(Log.dag_id).where(Log.event.in_(events), Log.dag_id.is_not(None)).distinct()
    with reading() as session:
        return set(session.scalars(query))


def read_audit(
    events: Sequence[str],
    *,
    dag_ids: Sequence[str] | None,
    own: tuple[str, Sequence[str]] | None = None,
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
) -> list[LogEntry]:
    """Read the entries of *events* for the given Dags (``None`` for all), oldest first.

    :param own: A username, and further Dags for which only that user's entries are read.
    :param map_index: -1 for an unmapped task.
    :param iteration: The loop iteration. Defaults to all.
    :param after_try: Read only the entries of later attempts.
    :param after: Read only the entries after this time and ID.
    :param where: Further SQL conditions.
    """
    readable: Any = Log.dag_id.is_not(None) if dag_ids is None else Log.dag_id.in_(dag_ids)
    if own is not None:
        readable = or_(readable, and_(Log.owner == own[0], Log.dag_id.in_(own[1])))
    conditions = [Log.event.in_(events), readable, *where]
    for column, value in ((Log.run_id, run_id), (Log.task_id, task_id)):
        conditions += [] if value is None else [equals(column, value)]
    for expression, number in (
        (_audited_iteration(), iteration),
        (func.coalesce(Log.map_index, -1), map_index),
    ):
        conditions += [] if number is None else [expression == number]
    if after_try is not None:
        conditions.append(Log.try_number > after_try)
    conditions += within(Log.dttm, since, until)
    if after is not None:
        conditions += [Log.dttm >= after[0], or_(Log.dttm > after[0], Log.id > after[1])]
    return read_where(*conditions, limit=limit, offset=offset)


def read_of_same_tasks(entries: Sequence[LogEntry], events: Sequence[str]) -> list[LogEntry]:
    """Read all entries of *events* for the task instances of *entries*, oldest first."""
    tasks = list({(one.dag_id, one.run_id, one.task_id, one.map_index) for one in entries})
    columns, found = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index), list[LogEntry]()
    # SQLite uses no index for a list of tuples, and limits the depth of an expression.
    for start in range(0, len(tasks), 200):
        same = (and_(*map(operator.eq, columns, task)) for task in tasks[start : start + 200])
        # As a function of the column, the event does not tempt the database to use its index.
        found += read_where(or_(*same), func.lower(Log.event).in_(events))
    return sorted(found, key=lambda entry: (entry.when, entry.id))


def read_where(*conditions: Any, limit: int | None = None, offset: int = 0) -> list[LogEntry]:
    """Read the entries that match SQL conditions, oldest first."""
    page = select(Log.id).where(*conditions).order_by(Log.dttm, Log.id).limit(limit).offset(offset).subquery()
    task = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number)
    query = select(Log.dttm, Log.event, Log.owner, *task, Log.extra, _audited_iteration(), Log.id)
    rows = fetch(query.join(page, page.c.id == Log.id).execution_options(include_all_attempts=True))
    entries = (LogEntry(when or datetime.now(timezone.utc), *rest) for when, *rest in rows)
    return sorted(entries, key=lambda entry: (entry.when, entry.id))


def _audited_iteration() -> Any:
    """Select the loop iteration of an entry, whose attempt may have finished."""
    if not HAS_REGIONS:
        return null()
    attempts: Any = Log
    return (
        select(iteration_column()).where(TI.id == attempts.task_instance_id).correlate(Log).scalar_subquery()
    )
