"""Record which account triggered a Dag run.

Airflow stores only a name, which users can edit or share, and its own audit log entry is written even for a
request that fails.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from datetime import datetime, timezone
from typing import Any

from airflow_handoff._store import audit_log
from airflow_handoff._store.keys import Event
from airflow_handoff._store.records import RequestRecord

_ACCOUNT: ContextVar[Mapping[str, str] | None] = ContextVar("airflow_handoff_requester", default=None)
_AIRFLOW_EVENTS = ("trigger_dag_run", "create_backfill", "materialize_asset")


@contextlib.contextmanager
def recording(account: Mapping[str, str]) -> Iterator[None]:
    """Record *account* for each Dag run that is inserted in this context, in the same transaction."""
    from airflow.models.dagrun import DagRun
    from sqlalchemy import event

    if not event.contains(DagRun, "after_insert", _record):
        event.listen(DagRun, "after_insert", _record)
    token = _ACCOUNT.set(account)
    try:
        yield
    finally:
        _ACCOUNT.reset(token)


def _record(_mapper: Any, connection: Any, run: Any) -> None:
    from airflow.models.log import Log
    from sqlalchemy import insert

    if (account := _ACCOUNT.get()) is not None:
        statement = insert(Log).values(
            dttm=datetime.now(timezone.utc),
            event=Event.RUN_TRIGGERED,
            dag_id=run.dag_id,
            run_id=run.run_id,
            owner=account["username"],
            owner_display_name=run.triggering_user_name,
            extra=audit_log.encode({"account": account}),
        )
        connection.execute(statement)


def recorded(record: RequestRecord) -> Mapping[str, str] | None:
    """Return the account that was recorded for a task's Dag run."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import select

    # The condition on task_id lets the database use Airflow's index on (dag_id, task_id, run_id).
    query = select(Log.id, Log.owner_display_name, Log.extra).filter_by(
        dag_id=record.dag_id, task_id=None, run_id=record.run_id, event=Event.RUN_TRIGGERED
    )
    with create_session(scoped=False) as session:
        latest = max(session.execute(query), key=lambda row: row.id, default=None)
    # An entry with another name belongs to a deleted run with the same ID.
    if latest is None or latest.owner_display_name != record.started_by:
        return None
    account: Mapping[str, str] = json.loads(latest.extra)["account"]
    return account


def usernames_once_called(name: str) -> set[str]:
    """Return the usernames of the accounts that have triggered any run under this display name."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(Log.owner).where(
        Log.event.in_((Event.RUN_TRIGGERED, *_AIRFLOW_EVENTS)), Log.owner_display_name == name
    )
    with create_session(scoped=False) as session:
        return set(filter(None, session.scalars(query.distinct())))
