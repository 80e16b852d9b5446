"""Record the requester of a Dag run: the account that triggered it, or that last replaced its configuration.

Airflow stores only a name, which users can edit or share, and its own audit log entry is written even for a
request that fails.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from airflow.models.backfill import Backfill, BackfillDagRun
from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from sqlalchemy import event, select, update
from sqlalchemy.orm import Session

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._store.sql import borrowing, reading

_AIRFLOW_EVENTS = ("trigger_dag_run", "create_backfill", "materialize_asset")


@dataclass(frozen=True)
class _Recording:
    account: Callable[[], Mapping[str, str]]
    applies: Callable[[str, str | None], bool]
    #: The IDs of the runs that were inserted so far.
    inserted: set[int] = field(default_factory=set)


_RECORDING: ContextVar[_Recording | None] = ContextVar("airflow_handoff_requester", default=None)


@contextlib.contextmanager
def recording(
    account: Callable[[], Mapping[str, str]], applies: Callable[[str, str | None], bool]
) -> Iterator[None]:
    """Record the requester of each run that this context creates or reconfigures, in the same transaction.

    :param account: Returns the caller's account.
    :param applies: Returns whether to do so for a Dag ID and version ID. ``None`` is the latest version.
    """
    if not event.contains(Session, "after_flush", _on_flush):
        event.listen(Session, "after_flush", _on_flush)
    token = _RECORDING.set(_Recording(account, applies))
    try:
        yield
    finally:
        _RECORDING.reset(token)


def _on_flush(session: Session, _context: Any) -> None:
    """Add entries to Airflow's session, which writes them in its next flush or discards them with the run."""
    current = _RECORDING.get()
    if current is None:
        return
    runs = [row for row in session.new if isinstance(row, DagRun)]
    links = [row for row in session.new if isinstance(row, BackfillDagRun)]
    with borrowing(session):
        for run in runs:
            current.inserted.add(run.id)
            if _needs_requester(current, run):
                session.add(_build_entry(run, current.account()))
        for link in links:
            if link.dag_run_id is not None and link.dag_run_id not in current.inserted:
                _record_reprocessed_run(session, current, link.dag_run_id)


def _record_reprocessed_run(session: Session, current: _Recording, dag_run_id: int) -> None:
    """Handle a backfill that reprocesses a run. Airflow replaces its configuration but keeps its user."""
    query = select(
        *(DagRun.dag_id, DagRun.run_id, DagRun.created_dag_version_id, DagRun.conf),
        *(Backfill.dag_run_conf, Backfill.triggering_user_name),
    ).join_from(DagRun, Backfill, DagRun.backfill_id == Backfill.id)
    connection = session.connection()
    run = connection.execute(query.where(DagRun.id == dag_run_id)).one()
    # A backfill without a configuration keeps the run's, and so does any backfill on Airflow 3.1.
    if run.dag_run_conf is not None and run.conf == run.dag_run_conf and _needs_requester(current, run):
        name = run.triggering_user_name
        connection.execute(update(DagRun).where(DagRun.id == dag_run_id).values(triggering_user_name=name))
        session.add(_build_entry(run, current.account()))


def _needs_requester(current: _Recording, run: Any) -> bool:
    version = run.created_dag_version_id and str(run.created_dag_version_id)
    return current.applies(run.dag_id, None) or current.applies(run.dag_id, version)


def _build_entry(run: Any, account: Mapping[str, str]) -> Log:
    return Log(
        event=Event.RUN_TRIGGERED,
        dag_id=run.dag_id,
        run_id=run.run_id,
        owner=account["username"],
        owner_display_name=run.triggering_user_name,
        extra=audit_log.encode(entries.RunTriggered(account=dict(account))),
    )


def recorded(record: RequestRecord) -> Mapping[str, str] | None:
    """Return the account that was recorded for a task's Dag run."""
    return recorded_for([record]).get(record.ti_id)


def recorded_for(records: Sequence[RequestRecord]) -> dict[str, Mapping[str, str]]:
    """Like :func:`recorded`, by attempt ID."""
    # The condition on task_id lets the database use Airflow's index on (dag_id, task_id, run_id).
    query = select(Log.id, Log.dag_id, Log.run_id, Log.owner_display_name, Log.extra).where(
        Log.dag_id.in_({one.dag_id for one in records}), Log.run_id.in_({one.run_id for one in records})
    )
    with reading() as session:
        rows = sorted(session.execute(query.filter_by(task_id=None, event=Event.RUN_TRIGGERED)))
    latest = {(row.dag_id, row.run_id): row for row in rows}
    found: dict[str, Mapping[str, str]] = {}
    for one in records:
        row = latest.get((one.dag_id, one.run_id))
        # An entry with another name belongs to a deleted run with the same ID.
        if row and row.owner_display_name == one.started_by:
            details = entries.parse(Event.RUN_TRIGGERED, row.extra)
            if isinstance(details, entries.RunTriggered):
                found[one.ti_id] = details.account
    return found


def usernames_once_called(name: str) -> set[str]:
    """Return the usernames of the accounts that have triggered any run under this display name."""
    query = select(Log.owner).where(
        Log.event.in_((Event.RUN_TRIGGERED, *_AIRFLOW_EVENTS)), Log.owner_display_name == name
    )
    with reading() as session:
        return set(filter(None, session.scalars(query.distinct())))
