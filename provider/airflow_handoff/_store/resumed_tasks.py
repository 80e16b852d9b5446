"""Read and schedule the task instances that a scheduler has queued to resume them."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from airflow.models.taskinstance import TaskInstance as TI
from airflow.utils.session import create_session
from sqlalchemy import select, update
from sqlalchemy.orm import defer, lazyload

from airflow_handoff._store.records import build_raw_kwargs_column


def read_queued(job_id: int) -> list[tuple[Any, Any]]:
    """Return each detached task instance with its serialized resume kwargs."""
    return _read_queued(TI.queued_by_job_id == job_id)


def read_queued_among(ti_ids: list[Any]) -> list[tuple[Any, Any]]:
    """Return the same for these task instances, whichever scheduler has queued them."""
    return _read_queued(TI.id.in_(ti_ids))


def read_running_among(ti_ids: list[Any]) -> list[Any]:
    """Return those of these task instances that a worker has started, detached."""
    query = select(TI).options(defer(TI.next_kwargs), lazyload("*"))
    with create_session(scoped=False) as session:
        return list(session.scalars(query.where(TI.id.in_(ti_ids), TI.state == "running")))


def _read_queued(condition: Any) -> list[tuple[Any, Any]]:
    query = select(TI, build_raw_kwargs_column()).options(defer(TI.next_kwargs), lazyload("*"))
    query = query.where(TI.state == "queued", condition, TI.next_method.is_not(None))
    with create_session(scoped=False) as session:
        return [(ti, kwargs) for ti, kwargs in session.execute(query)]


def schedule_again(ti_id: Any, queued_at: datetime, now: datetime) -> None:
    """Undo the queueing of a task instance, as Airflow does for a stuck one, unless it has changed since."""
    statement = update(TI).where(TI.id == ti_id, TI.state == "queued", TI.queued_dttm == queued_at)
    statement = statement.values(
        state="scheduled",
        scheduled_dttm=now,
        queued_dttm=None,
        queued_by_job_id=None,
        external_executor_id=None,
    )
    with create_session(scoped=False) as session:
        session.execute(statement.execution_options(synchronize_session=False))
