"""Observe the task instances that a transaction marks, clears or deletes, whichever endpoint does it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Protocol

from airflow.models.taskinstance import TaskInstance
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, cast, event, inspect, select
from sqlalchemy.orm import Session, object_session

from airflow_handoff._store.records import iteration_column, map_index_column
from airflow_handoff._store.sql import borrowing, parse_json
from airflow_handoff.compat.versions import HAS_REGIONS


@dataclass
class ChangedRun:
    """A Dag run in which a transaction has cleared or deleted task instances.

    :param before: By key, the task ID, map index, iteration, state, start and end date, time of the last
        update and number of options of each instance, before the first change.
    """

    dag_id: str
    run_id: str
    dag_version_id: Any
    before: dict[Any, tuple[Any, ...]]
    cleared: set[Any] = field(default_factory=set)
    deleted: set[Any] = field(default_factory=set)


class Guard(Protocol):
    """Reacts to changes. If a method raises, the transaction is rolled back."""

    def check_success(self, ti: Any) -> None:
        """Check a task instance that is about to be marked as successful."""

    def mark_entry(self, ti: Any) -> Any:
        """Return the audit log entry for a task instance that is marked as successful or skipped, if any."""

    def checks_clears(self, dag_id: str, run_id: str, dag_version_id: Any) -> bool:
        """Return whether to observe clears and deletions in a run, given the version of a task instance."""

    def check_commit(self, runs: Sequence[ChangedRun]) -> None:
        """Check a transaction that is about to be committed."""


@dataclass
class _Observer:
    guard: Guard
    runs: dict[tuple[Session, str, str], ChangedRun] = field(default_factory=dict)


_OBSERVER: ContextVar[_Observer | None] = ContextVar("airflow_handoff_changes", default=None)


@contextlib.contextmanager
def observing(guard: Guard) -> Iterator[None]:
    """Report the changes in this context. Airflow sets each row's state, also to mark a group or a run."""
    model: Any = TaskInstance
    listeners: list[tuple[Any, str, Any]] = [
        (model.state, "set", _on_state),
        (Session, "before_flush", _on_flush),
        (Session, "do_orm_execute", _on_statement),
        (Session, "before_commit", _on_commit),
    ]
    listeners += [(model.working_set, "set", _on_archive)] if HAS_REGIONS else []
    for listener in listeners:
        if not event.contains(*listener):
            event.listen(*listener)
    token = _OBSERVER.set(_Observer(guard))
    try:
        yield
    finally:
        _OBSERVER.reset(token)


def _on_state(ti: Any, state: Any, _old: Any, _initiator: Any) -> None:
    if state in (None, "restarting"):
        _note(object_session(ti), ti)
    elif state == "success" and (observer := _OBSERVER.get()):
        with borrowing(object_session(ti)):
            observer.guard.check_success(ti)


def _on_archive(ti: Any, working_set: Any, _old: Any, _initiator: Any) -> None:
    """Airflow 3.4 keeps the state of a cleared attempt, and inserts a new one."""
    if not working_set:
        _note(object_session(ti), ti)


def _on_flush(session: Session, *_: Any) -> None:
    if (observer := _OBSERVER.get()) is None:
        return
    for ti in (one for one in session.deleted if isinstance(one, TaskInstance)):
        _note(session, ti, deleted=True)
    for ti in [one for one in session.dirty if isinstance(one, TaskInstance)]:
        if {"success", "skipped"} & {*(inspect(ti).attrs.state.history.added or ())}:
            with borrowing(session):
                session.add_all(filter(None, [observer.guard.mark_entry(ti)]))


def _on_statement(execution: Any) -> None:
    if _OBSERVER.get() and execution.is_delete and execution.statement.table.name == TI.__tablename__:
        columns = [getattr(TI, name) for name in ("dag_id", "run_id", "dag_version_id", *_key_columns())]
        query = select(*columns).where(execution.statement.whereclause)
        for row in execution.session.execute(query).all():
            _note(execution.session, row, deleted=True)


def _note(session: Session | None, ti: Any, *, deleted: bool = False) -> None:
    if (observer := _OBSERVER.get()) is None or session is None:
        return
    key = (session, ti.dag_id, ti.run_id)
    if key not in observer.runs:
        with borrowing(session):
            if not observer.guard.checks_clears(ti.dag_id, ti.run_id, ti.dag_version_id):
                return
        observer.runs[key] = ChangedRun(ti.dag_id, ti.run_id, ti.dag_version_id, _read_run(*key))
    run = observer.runs[key]
    (run.deleted if deleted else run.cleared).add(tuple(getattr(ti, name) for name in _key_columns()))


def _key_columns() -> list[str]:
    """Name the columns that identify an instance in its run. Before Airflow 3.4, a clear changes the ID."""
    return ["task_id", *(["region_id", "region_index"] if HAS_REGIONS else ["map_index"])]


def _read_run(session: Session, dag_id: str, run_id: str) -> dict[Any, tuple[Any, ...]]:
    from airflow.models.hitl import HITLDetail

    columns = (TI.task_id, map_index_column(), iteration_column(), TI.state)
    dates = (TI.start_date, TI.end_date, TI.updated_at)
    key = [getattr(TI, name).label(f"key_{name}") for name in _key_columns()]
    query = select(*key, *columns, *dates, cast(HITLDetail.options, Text)).select_from(TI)
    query = query.outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    with session.no_autoflush:
        rows = session.execute(query.where(TI.dag_id == dag_id, TI.run_id == run_id))
        return {tuple(row[: len(key)]): (*row[len(key) : -1], len(parse_json(row[-1]) or ())) for row in rows}


def _on_commit(session: Session) -> None:
    if (observer := _OBSERVER.get()) is None or session.in_nested_transaction():
        return
    session.flush()
    observer.guard.check_commit([observer.runs.pop(key) for key in list(observer.runs) if key[0] is session])
