"""The requests of a Dag run that finished before another one."""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from airflow.models.taskinstance import TaskInstance as TI

from airflow_handoff._store.inbox import RequestFilters, select_requests
from airflow_handoff._store.records import RequestRecord, build_map_index_column
from airflow_handoff._store.sql import fetch_rows


class FinishedRequest(NamedTuple):
    """The task instance of a finished request."""

    ti_id: str
    task_id: str
    map_index: int


def read_finished_requests(record: RequestRecord, finished_by: datetime) -> list[FinishedRequest]:
    """Return the other requests of a run that had finished by a given time, oldest first."""
    filters = RequestFilters(dag_ids=[record.dag_id], run_id=record.run_id)
    query = select_requests(filters, TI.id, TI.task_id, build_map_index_column())
    query = query.where(TI.state.in_(("success", "failed", "skipped")), TI.end_date <= finished_by)
    rows = fetch_rows(query.order_by(TI.end_date, TI.id))
    requests = [FinishedRequest(str(ti_id), task_id, map_index) for ti_id, task_id, map_index in rows]
    return [request for request in requests if request.ti_id != record.ti_id]
