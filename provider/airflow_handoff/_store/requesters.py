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
from airflow_handoff._store.sql import borrow_session, fetch_rows, open_read_session

_AIRFLOW_EVENTS = ("trigger_dag_run", "create_backfill", "materialize_asset")


@dataclass(frozen=True)
class _Recorder:
    get_account: Callable[[], Mapping[str, str]]
    applies_to_dag: Callable[[str, str | None], bool]
    #: The IDs of the runs that were inserted so far.
    inserted_run_ids: set[int] = field(default_factory=set)


_RECORDER: ContextVar[_Recorder | None] = ContextVar("airflow_handoff_requester", default=None)


@contextlib.contextmanager
def record_requesters(
    get_account: Callable[[], Mapping[str, str]], applies_to_dag: Callable[[str, str | None], bool]
) -> Iterator[None]:
    """Record the requester of each run that this context creates or reconfigures, in the same transaction.

    :param get_account: Returns the caller's account.
    :param applies_to_dag: Returns whether to do so for a Dag ID and version ID. ``None`` is the latest.
    """
    if not event.contains(Session, "after_flush", _on_flush):
        event.listen(Session, "after_flush", _on_flush)
    token = _RECORDER.set(_Recorder(get_account, applies_to_dag))
    try:
        yield
    finally:
        _RECORDER.reset(token)


def _on_flush(session: Session, _context: object) -> None:
    """Add entries to Airflow's session, which writes them in its next flush or discards them with the run."""
    recorder = _RECORDER.get()
    if recorder is None:
        return
    runs = [row for row in session.new if isinstance(row, DagRun)]
    links = [row for row in session.new if isinstance(row, BackfillDagRun)]
    with borrow_session(session):
        for run in runs:
            recorder.inserted_run_ids.add(run.id)
            if _needs_requester(recorder, run):
                session.add(_build_entry(run, recorder.get_account()))
        for link in links:
            if link.dag_run_id is not None and link.dag_run_id not in recorder.inserted_run_ids:
                _record_reprocessed_run(session, recorder, link.dag_run_id)


def _record_reprocessed_run(session: Session, recorder: _Recorder, dag_run_id: int) -> None:
    """Handle a backfill that reprocesses a run. Airflow replaces its configuration but keeps its user."""
    query = select(
        DagRun.dag_id,
        DagRun.run_id,
        DagRun.created_dag_version_id,
        DagRun.conf,
        Backfill.dag_run_conf,
        Backfill.triggering_user_name,
    ).join_from(DagRun, Backfill, DagRun.backfill_id == Backfill.id)
    connection = session.connection()
    run = connection.execute(query.where(DagRun.id == dag_run_id)).one()
    # A backfill without a configuration keeps the run's, and so does any backfill on Airflow 3.1.
    if run.dag_run_conf is not None and run.conf == run.dag_run_conf and _needs_requester(recorder, run):
        name = run.triggering_user_name
        connection.execute(update(DagRun).where(DagRun.id == dag_run_id).values(triggering_user_name=name))
        session.add(_build_entry(run, recorder.get_account()))


def _needs_requester(recorder: _Recorder, run: Any) -> bool:
    version = str(run.created_dag_version_id) if run.created_dag_version_id else None
    return recorder.applies_to_dag(run.dag_id, None) or recorder.applies_to_dag(run.dag_id, version)


def _build_entry(run: Any, account: Mapping[str, str]) -> Log:
    return Log(
        event=Event.RUN_TRIGGERED,
        dag_id=run.dag_id,
        run_id=run.run_id,
        owner=account["username"],
        owner_display_name=run.triggering_user_name,
        extra=audit_log.encode_extra(entries.RunTriggered(account=dict(account))),
    )


def read_requester(record: RequestRecord) -> Mapping[str, str] | None:
    """Return the account that was recorded for a task's Dag run."""
    return read_requesters([record]).get(record.ti_id)


def read_requesters(records: Sequence[RequestRecord]) -> dict[str, Mapping[str, str]]:
    """Like :func:`read_requester`, by attempt ID."""
    # The condition on task_id lets the database use Airflow's index on (dag_id, task_id, run_id).
    query = select(Log.id, Log.dag_id, Log.run_id, Log.owner_display_name, Log.extra).where(
        Log.dag_id.in_({record.dag_id for record in records}),
        Log.task_id.is_(None),
        Log.run_id.in_({record.run_id for record in records}),
        audit_log.match_task_events([Event.RUN_TRIGGERED]),
    )
    rows = sorted(fetch_rows(query))
    latest_by_run = {(row.dag_id, row.run_id): row for row in rows}
    accounts: dict[str, Mapping[str, str]] = {}
    for record in records:
        row = latest_by_run.get((record.dag_id, record.run_id))
        # An entry with another name belongs to a deleted run with the same ID.
        if row and row.owner_display_name == record.started_by:
            details = entries.parse_details(Event.RUN_TRIGGERED, row.extra)
            if isinstance(details, entries.RunTriggered):
                accounts[record.ti_id] = details.account
    return accounts


def find_usernames_by_display_name(name: str) -> set[str]:
    """Return the usernames of the accounts that have triggered any run under this display name."""
    query = select(Log.owner).where(
        Log.event.in_((Event.RUN_TRIGGERED, *_AIRFLOW_EVENTS)), Log.owner_display_name == name
    )
    with open_read_session() as session:
        return set(filter(None, session.scalars(query.distinct())))
