"""The requests of a Dag run that finished before another one."""

from __future__ import annotations

from datetime import datetime

from airflow.models.taskinstance import TaskInstance as TI

from airflow_handoff._store.inbox import RequestFilters, select_requests
from airflow_handoff._store.records import RequestRecord, select_map_index
from airflow_handoff._store.sql import fetch_rows


def read_finished_requests(record: RequestRecord, finished_by: datetime) -> list[tuple[str, str, int]]:
    """Return the attempt ID, task ID and map index of the run's other finished requests, oldest first."""
    query = select_requests(
        RequestFilters([record.dag_id], run_id=record.run_id), TI.id, TI.task_id, select_map_index()
    )
    query = query.where(TI.state.in_(("success", "failed", "skipped")), TI.end_date <= finished_by)
    rows = fetch_rows(query.order_by(TI.end_date, TI.id))
    return [(str(ti_id), task_id, index) for ti_id, task_id, index in rows if str(ti_id) != record.ti_id]
