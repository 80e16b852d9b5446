"""The tasks before and after a request in its Dag run."""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Collection, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import bindparam, func, select

from airflow_handoff._store.inbox import RequestFilters, select_requests
from airflow_handoff._store.records import RequestRecord, build_map_index_column, to_id_column_type
from airflow_handoff._store.sql import fetch_rows, fetch_scalar, open_read_session

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnySelect

#: A longer list of task IDs costs more than reading the whole run.
_MAX_LISTED_TASKS = 100


class FinishedRequests(NamedTuple):
    """The other requests of a run that had finished by a given time.

    :param indexes_by_task: For some tasks, the only map index that counts.
    """

    record: RequestRecord
    finished_by: datetime
    indexes_by_task: Mapping[str, int]

    def count_all(self) -> int:
        """Count them, including those that may be about another item."""
        return fetch_scalar(self._select_columns(func.count(TI.id))) or 0

    def read_latest_ids(self, limit: int) -> list[str]:
        """Return the attempt IDs of the last ones that cannot be about another item, oldest first."""
        query = self._select_columns(TI.id)
        if self.record.map_index >= 0:
            query = query.where(TI.task_id.in_(list(self.indexes_by_task)) | (build_map_index_column() < 0))
        rows = fetch_rows(query.order_by(TI.end_date.desc(), TI.id.desc()).limit(limit))
        return [str(ti_id) for (ti_id,) in reversed(rows)]

    def _select_columns(self, *columns: Any) -> AnySelect:
        filters = RequestFilters(dag_ids=[self.record.dag_id], run_id=self.record.run_id)
        own_items = (
            (TI.task_id != task_id) | (build_map_index_column() == index)
            for task_id, index in self.indexes_by_task.items()
        )
        return select_requests(filters, *columns).where(
            TI.state.in_(("success", "failed", "skipped")),
            TI.end_date <= self.finished_by,
            TI.id != to_id_column_type(TI.id, self.record.ti_id),
            *own_items,
        )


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
    parameters = {
        "dag_id": record.dag_id,
        "run_id": record.run_id,
        "task_ids": list(task_ids),
        "own_item_ids": list(own_item_ids),
        "map_index": record.map_index,
    }
    with open_read_session() as session:
        rows = session.execute(_select_task_states(is_listed, bool(own_item_ids)), parameters).all()
    states = defaultdict[str, set[str | None]](set)
    for task_id, state in rows:
        states[task_id].add(state)
    return {task_id: frozenset(task_states) for task_id, task_states in states.items()}


@functools.cache  # Building this query takes longer than running it.
def _select_task_states(is_listed: bool, needs_index: bool) -> Any:
    query = select(TI.task_id, TI.state).distinct()
    query = query.where(
        TI.dag_id == bindparam("dag_id"),
        TI.run_id == bindparam("run_id"),
        TI.state.is_not(None) | (TI.map_index >= 0),
    )
    if is_listed:
        query = query.where(TI.task_id.in_(bindparam("task_ids", expanding=True)))
    if needs_index:
        index_column = build_map_index_column()
        is_own_item = (index_column == -1) | (index_column == bindparam("map_index"))
        query = query.where(TI.task_id.not_in(bindparam("own_item_ids", expanding=True)) | is_own_item)
    return query


def read_failed_instances(record: RequestRecord) -> list[tuple[str, int]]:
    """Return the task ID and map index of each failed task instance in the request's run, in that order."""
    query = select(TI.task_id, build_map_index_column()).where(
        TI.dag_id == record.dag_id, TI.run_id == record.run_id, TI.state == "failed"
    )
    return sorted((task_id, map_index) for task_id, map_index in fetch_rows(query))
