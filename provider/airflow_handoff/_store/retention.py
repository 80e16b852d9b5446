"""Find out whether the audit log reaches back as far as the open Dag runs."""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from airflow_handoff._store.sql import fetch_rows, fetch_scalar


class OpenRun(NamedTuple):
    """A Dag run that has not finished."""

    dag_id: str
    run_id: str
    started_at: datetime


def read_first_entry_time() -> datetime | None:
    """Return the time of the oldest audit log entry."""
    from airflow.models.log import Log
    from sqlalchemy import select

    return fetch_scalar(select(Log.dttm).where(Log.dttm.is_not(None)).order_by(Log.dttm).limit(1))


def read_oldest_open_run() -> OpenRun | None:
    """Return the oldest running Dag run that has a request."""
    from airflow.models.dagrun import DagRun
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import select

    query = (
        select(DagRun.dag_id, DagRun.run_id, DagRun.start_date)
        .join(TI, (TI.dag_id == DagRun.dag_id) & (TI.run_id == DagRun.run_id))
        .join(HITLDetail, HITLDetail.ti_id == TI.id)
        .where(DagRun.state == "running", DagRun.start_date.is_not(None))
    )
    rows = fetch_rows(query.order_by(DagRun.start_date).limit(1))
    return OpenRun(*rows[0]) if rows else None
