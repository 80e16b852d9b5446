"""The requests of a Dag run that finished before another one."""

from __future__ import annotations

from datetime import datetime

from airflow.models.taskinstance import TaskInstance as TI

from airflow_handoff._store.inbox import Filters, select_requests
from airflow_handoff._store.records import RequestRecord, map_index_column
from airflow_handoff._store.sql import fetch


def finished_before(record: RequestRecord, at: datetime) -> list[str]:
    """Return their attempt IDs, oldest first. For a mapped task, other map indexes are omitted."""
    query = select_requests(Filters([record.dag_id], run_id=record.run_id), TI.id)
    query = query.where(TI.state.in_(("success", "failed", "skipped")), TI.end_date <= at)
    if record.map_index >= 0:
        query = query.where(map_index_column().in_((-1, record.map_index)))
    found = (str(ti_id) for (ti_id,) in fetch(query.order_by(TI.end_date, TI.id)))
    return [ti_id for ti_id in found if ti_id != record.ti_id]
