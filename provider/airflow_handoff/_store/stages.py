"""The tasks before and after a request in its Dag run."""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Collection
from datetime import datetime
from typing import Any, NamedTuple

from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import bindparam, null, select

from airflow_handoff._store.inbox import RequestFilters, select_requests
from airflow_handoff._store.records import RequestRecord, build_map_index_column
from airflow_handoff._store.sql import fetch_rows, open_read_session

#: A longer list of task IDs costs more than reading the whole run.
_MAX_LISTED_TASKS = 100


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


def read_task_states(
    record: RequestRecord, task_ids: Collection[str], own_item_ids: Collection[str]
) -> dict[str, frozenset[str | None]]:
    """Return the states of the instances of some tasks in the request's run, and perhaps of others.

    Unmapped tasks that have no state are omitted.

    :param own_item_ids: The tasks of which only the request's map index counts.
    """
    if not task_ids:
        return {}
    is_listed = len(task_ids) <= _MAX_LISTED_TASKS
    parameters = {"dag_id": record.dag_id, "run_id": record.run_id, "task_ids": list(task_ids)}
    with open_read_session() as session:
        rows = session.execute(_select_task_states(is_listed, bool(own_item_ids)), parameters).all()
    states = defaultdict[str, set[str | None]](set)
    for task_id, map_index, state in rows:
        if task_id not in own_item_ids or map_index in (-1, record.map_index):
            states[task_id].add(state)
    return {task_id: frozenset(task_states) for task_id, task_states in states.items()}


@functools.cache  # Building this query takes longer than running it.
def _select_task_states(is_listed: bool, needs_index: bool) -> Any:
    index_column = build_map_index_column() if needs_index else null()
    query = select(TI.task_id, index_column, TI.state).where(
        TI.dag_id == bindparam("dag_id"),
        TI.run_id == bindparam("run_id"),
        TI.state.is_not(None) | (TI.map_index >= 0),
    )
    return query.where(TI.task_id.in_(bindparam("task_ids", expanding=True))) if is_listed else query


def read_failed_instances(record: RequestRecord) -> list[tuple[str, int]]:
    """Return the task ID and map index of each failed task instance in the request's run, in that order."""
    query = select(TI.task_id, build_map_index_column()).where(
        TI.dag_id == record.dag_id, TI.run_id == record.run_id, TI.state == "failed"
    )
    return sorted((task_id, map_index) for task_id, map_index in fetch_rows(query))
