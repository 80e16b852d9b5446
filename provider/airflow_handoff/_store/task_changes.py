"""Observe the task instances that a transaction marks, clears or deletes, whichever endpoint does it."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from airflow.models.taskinstance import TaskInstance
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.xcom import XComModel
from sqlalchemy import Text, and_, cast, delete, event, inspect, select
from sqlalchemy.orm import Session, object_session

from airflow_handoff._schema.keys import XCom
from airflow_handoff._store.records import (
    INSTANCE_KEY_COLUMNS,
    build_iteration_column,
    build_map_index_column,
)
from airflow_handoff._store.sql import borrow_session, open_read_session, parse_json
from airflow_handoff._store.xcoms import match_xcom_keys
from airflow_handoff.compat.versions import HAS_REGIONS

if TYPE_CHECKING:
    from airflow.models.log import Log


@dataclass
class ChangedRun:
    """A Dag run in which a transaction has cleared or deleted task instances.

    :param instances_before: By key, the task ID, map index, iteration, state, start and end date, time of the
        last update and number of options of each instance, before the first change.
    """

    dag_id: str
    run_id: str
    dag_version_id: Any
    instances_before: dict[Any, tuple[Any, ...]]
    cleared_keys: set[Any] = field(default_factory=set)
    deleted_keys: set[Any] = field(default_factory=set)


class ChangeGuard(Protocol):
    """Reacts to changes. If a method raises, the transaction is rolled back."""

    def check_success(self, ti: TaskInstance) -> None:
        """Check a task instance that is about to be marked as successful."""

    def build_mark_entry(self, ti: TaskInstance) -> Log | None:
        """Return the audit log entry for a task instance that is marked as successful or skipped, if any."""

    def should_check_clears(self, dag_id: str, run_id: str, dag_version_id: Any) -> bool:
        """Return whether to observe clears and deletions in a run, given the version of a task instance."""

    def check_commit(self, runs: Sequence[ChangedRun]) -> Sequence[Log]:
        """Check a transaction that is about to be committed, and return audit log entries to add to it."""


@dataclass
class _Observer:
    guard: ChangeGuard
    runs: dict[tuple[Session, str, str], ChangedRun] = field(default_factory=dict)
    #: The cleared map indexes by session, Dag, run and task, for users of any role.
    cleared_items: dict[tuple[Session, str, str, str], set[int]] = field(default_factory=dict)


_OBSERVER: ContextVar[_Observer | None] = ContextVar("airflow_handoff_changes", default=None)


@contextlib.contextmanager
def observe_changes(guard: ChangeGuard) -> Iterator[None]:
    """Report the changes in this context. Airflow sets each row's state, also to mark a group or a run."""
    model: Any = TaskInstance
    listeners: list[tuple[Any, str, Any]] = [
        (model.state, "set", _on_state_change),
        (Session, "before_flush", _on_flush),
        (Session, "do_orm_execute", _on_statement),
        (Session, "before_commit", _on_commit),
    ]
    if HAS_REGIONS:
        listeners.append((model.working_set, "set", _on_archive))
    for listener in listeners:
        if not event.contains(*listener):
            event.listen(*listener)
    token = _OBSERVER.set(_Observer(guard))
    try:
        yield
    finally:
        _OBSERVER.reset(token)


def _on_state_change(ti: TaskInstance, state: str | None, _old: object, _initiator: object) -> None:
    if state in (None, "restarting"):
        _record_change(object_session(ti), ti)
        _record_cleared_item(ti)
    elif state == "success" and (observer := _OBSERVER.get()):
        with borrow_session(object_session(ti)):
            observer.guard.check_success(ti)


def _record_cleared_item(ti: TaskInstance) -> None:
    if HAS_REGIONS or (observer := _OBSERVER.get()) is None:
        return
    session = object_session(ti)
    if session is not None and ti.map_index >= 0:
        key = (session, ti.dag_id, ti.run_id, ti.task_id)
        observer.cleared_items.setdefault(key, set()).add(ti.map_index)


def _on_archive(ti: TaskInstance, working_set: bool | None, _old: object, _initiator: object) -> None:
    """Airflow 3.4 keeps the state of a cleared attempt, and inserts a new one."""
    if not working_set:
        _record_change(object_session(ti), ti)


def _on_flush(session: Session, *_: object) -> None:
    if (observer := _OBSERVER.get()) is None:
        return
    for row in session.deleted:
        if isinstance(row, TaskInstance):
            _record_change(session, row, deleted=True)
    changed_instances = [row for row in session.dirty if isinstance(row, TaskInstance)]
    for ti in changed_instances:
        new_states: Sequence[object] = inspect(ti).attrs.state.history.added or ()
        if "success" in new_states or "skipped" in new_states:
            with borrow_session(session):
                entry = observer.guard.build_mark_entry(ti)
                if entry is not None:
                    session.add(entry)


def _on_statement(execution: Any) -> None:
    if _OBSERVER.get() and execution.is_delete and execution.statement.table.name == TI.__tablename__:
        columns = [
            getattr(TI, name) for name in ("dag_id", "run_id", "dag_version_id", *INSTANCE_KEY_COLUMNS)
        ]
        query = select(*columns).where(execution.statement.whereclause)
        for row in execution.session.execute(query).all():
            _record_change(execution.session, row, deleted=True)


def _record_change(session: Session | None, ti: Any, *, deleted: bool = False) -> None:
    if (observer := _OBSERVER.get()) is None or session is None:
        return
    key = (session, ti.dag_id, ti.run_id)
    if key not in observer.runs:
        with borrow_session(session):
            if not observer.guard.should_check_clears(ti.dag_id, ti.run_id, ti.dag_version_id):
                return
        observer.runs[key] = ChangedRun(ti.dag_id, ti.run_id, ti.dag_version_id, _read_run_instances(*key))
    run = observer.runs[key]
    instance_key = tuple(getattr(ti, name) for name in INSTANCE_KEY_COLUMNS)
    if deleted:
        run.deleted_keys.add(instance_key)
    else:
        run.cleared_keys.add(instance_key)


def read_instances(dag_id: str, run_id: str) -> list[tuple[Any, ...]]:
    """Return the instances of a run, with the fields of :attr:`ChangedRun.instances_before`."""
    with open_read_session() as session:
        return list(_read_run_instances(session, dag_id, run_id).values())


def _read_run_instances(session: Session, dag_id: str, run_id: str) -> dict[Any, tuple[Any, ...]]:
    from airflow.models.hitl import HITLDetail

    columns = (TI.task_id, build_map_index_column(), build_iteration_column(), TI.state)
    dates = (TI.start_date, TI.end_date, TI.updated_at)
    key = [getattr(TI, name).label(f"key_{name}") for name in INSTANCE_KEY_COLUMNS]
    query = select(*key, *columns, *dates, cast(HITLDetail.options, Text)).select_from(TI)
    query = query.outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    with session.no_autoflush:
        rows = session.execute(query.where(TI.dag_id == dag_id, TI.run_id == run_id))
        instances = {}
        for row in rows:
            *fields, options_json = row[len(key) :]
            option_count = len(parse_json(options_json) or ())
            instances[tuple(row[: len(key)])] = (*fields, option_count)
        return instances


def _on_commit(session: Session) -> None:
    if (observer := _OBSERVER.get()) is None or session.in_nested_transaction():
        return
    session.flush()
    session_keys = [key for key in list(observer.runs) if key[0] is session]
    with borrow_session(session):
        session.add_all(observer.guard.check_commit([observer.runs.pop(key) for key in session_keys]))
    for task_key in [key for key in list(observer.cleared_items) if key[0] is session]:
        delete_stale_skips(*task_key, observer.cleared_items.pop(task_key))


def delete_stale_skips(
    session: Session, dag_id: str, run_id: str, task_id: str, map_indexes: Collection[int]
) -> None:
    """Delete Airflow's record for those instances that also have Handoff's, which the guards still read.

    Before 3.4, Airflow keeps the skip decisions of cleared items until they start again. The scheduler reads
    them as soon as any instance has finished, and would skip the item's work while its request is pending.
    """
    model: Any = XComModel
    of_task = and_(model.dag_id == dag_id, model.run_id == run_id, model.task_id == task_id)
    # MySQL cannot delete from a table that a subquery reads.
    routed_indexes = session.scalars(select(model.map_index).where(of_task, match_xcom_keys(XCom.ROUTING)))
    if stale_indexes := set(routed_indexes).intersection(map_indexes):
        statement = delete(model).where(
            of_task, match_xcom_keys(XCom.SKIPPED), model.map_index.in_(stale_indexes)
        )
        session.execute(statement.execution_options(synchronize_session=False))
