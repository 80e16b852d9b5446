"""The HITL rows of all tries. They are the only record of other providers' requests.

Airflow 3.4 keeps earlier tries in the same tables, 3.2 and 3.3 copy them to others, and 3.1 drops their rows.
"""

from __future__ import annotations

import functools
import importlib
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import false, func, null, select, true
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store.entry_conditions import match_same_task, select_comparable_ids
from airflow_handoff._store.records import (
    RequestRecord,
    TaskKey,
    build_iteration_column,
    build_map_index_column,
    list_row_columns,
    parse_request_row,
    to_id_column_type,
)
from airflow_handoff._store.sql import cache_by_dialect, fetch_rows
from airflow_handoff.compat.versions import HAS_ANSWER_HISTORY, HAS_REGIONS

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnySelect

#: The events whose entries describe the request.
DESCRIBING_EVENTS = (Event.REQUESTED, Event.ANSWER, Event.OUTCOME, Event.MARKED)


class Tries(NamedTuple):
    """The models and columns of some tries.

    :param condition: Selects them among the rows of their tables.
    """

    task: Any
    detail: Any
    id: Any
    detail_id: Any
    map_index: Any
    iteration: Any
    condition: Any
    is_current: Any

    def select(self, *columns: Any) -> AnySelect:
        """Select columns of the tries that have a row. As a subquery, it needs :func:`include_all`."""
        query = select(*columns).select_from(self.task).join(self.detail, self.detail_id == self.id)
        return include_all(query.where(self.condition))

    @cache_by_dialect
    def match_unlogged(self) -> Any:
        """Match the tries of whose row Handoff has no entry. A try can have inherited its row."""
        own_id, logged_id = select_comparable_ids(Log, self.id)
        last_change = func.coalesce(self.detail.responded_at, self.detail.created_at)
        is_meanwhile = Log.dttm.between(last_change, self.task.end_date)
        log_entries = select(Log.id).where(
            *match_same_task(Log, self.task),
            Log.event.in_(DESCRIBING_EVENTS),
            (own_id == logged_id) | (is_meanwhile & (Log.map_index == self.map_index)),
        )
        return ~log_entries.correlate_except(Log).exists()

    def match_failed(self) -> Any:
        """Match the tries that failed without an answer."""
        return self.detail.responded_at.is_(None) & (self.task.state == "failed")

    def match_overdue(self) -> Any:
        """Match the tries that failed after their deadline. Airflow keeps that from version 3.3."""
        return self.match_failed() & (self.task.trigger_timeout <= self.task.end_date)


def include_all(query: AnySelect) -> AnySelect:
    """Keep Airflow 3.4 from restricting a query to the current tries."""
    return query.execution_options(include_all_attempts=True)


@functools.cache
def get_current_tries() -> Tries:
    """Return the tries that Airflow lists."""
    from airflow.models.hitl import HITLDetail

    is_current = TI.working_set.is_(True) if HAS_REGIONS else true()
    coordinates = (build_map_index_column(), build_iteration_column())
    return Tries(TI, HITLDetail, TI.id, HITLDetail.ti_id, *coordinates, is_current, is_current)


@functools.cache
def list_earlier_tries() -> list[Tries]:
    """Return the tries before a clear or a retry, if Airflow keeps their rows."""
    current = get_current_tries()
    if HAS_REGIONS:
        return [current._replace(condition=TI.working_set.is_(None))]
    if not HAS_ANSWER_HISTORY:
        return []
    task = importlib.import_module("airflow.models.taskinstancehistory").TaskInstanceHistory
    detail = importlib.import_module("airflow.models.hitl_history").HITLDetailHistory
    # A task keeps its row until it asks again, so several tries can have a copy of one answer.
    older_task, older_detail = aliased(task), aliased(detail)
    older_copies = select(older_task.try_number).where(
        *match_same_task(older_task, task),
        older_task.map_index == task.map_index,
        older_task.try_number < task.try_number,
        older_detail.ti_history_id == older_task.task_instance_id,
        older_detail.responded_at == detail.responded_at,
    )
    current_copy = current.select(TI.id).where(
        *match_same_task(TI, task),
        TI.map_index == task.map_index,
        current.detail.responded_at == detail.responded_at,
    )
    is_only_copy = (
        ~older_copies.correlate(task, detail).exists() & ~current_copy.correlate(task, detail).exists()
    )
    return [
        Tries(
            task,
            detail,
            task.task_instance_id,
            detail.ti_history_id,
            task.map_index,
            null(),
            is_only_copy,
            false(),
        )
    ]


def list_tables() -> list[Tries]:
    """Return all tries, with as few queries as their tables allow."""
    current = get_current_tries()
    return [current._replace(condition=true())] if HAS_REGIONS else [current, *list_earlier_tries()]


def load_earlier_tries(ti_ids: Collection[str]) -> dict[str, RequestRecord]:
    """Read those of the attempts that are no longer current, by ID."""
    task_records = []
    for tries in list_earlier_tries() if ti_ids else ():
        task_records += _read_records(
            tries, tries.id.in_([to_id_column_type(tries.id, ti_id) for ti_id in ti_ids])
        )
    return {record.ti_id: record for record in task_records}


def read_unlogged_earlier_tries(task_key: TaskKey) -> list[RequestRecord]:
    """Read the decided earlier tries of a task instance that have no entries, oldest first."""
    task_records = []
    for tries in list_earlier_tries():
        task_records += _read_records(
            tries,
            *match_same_task(tries.task, task_key),
            tries.map_index == task_key.map_index,
            tries.detail.responded_at.is_not(None) | tries.match_overdue(),
            tries.match_unlogged(),
        )
    if isinstance(task_key.iteration, int):
        task_records = [record for record in task_records if record.iteration == task_key.iteration]
    return sorted(task_records, key=lambda record: record.try_number)


def _read_records(tries: Tries, *conditions: Any) -> list[RequestRecord]:
    task = tries.task
    query = tries.select(
        tries.id.label("ti_id"),
        task.dag_id,
        task.run_id,
        task.task_id,
        tries.map_index.label("map_index"),
        tries.iteration.label("iteration"),
        task.try_number,
        task.state,
        task.end_date,
        task.dag_version_id,
        tries.match_overdue().label("is_overdue"),
        DagRun.run_type,
        DagRun.triggering_user_name,
        *list_row_columns(tries.detail),
    )
    query = query.join(DagRun, (DagRun.dag_id == task.dag_id) & (DagRun.run_id == task.run_id))
    return [
        RequestRecord(
            dag_id=row.dag_id,
            run_id=row.run_id,
            task_id=row.task_id,
            map_index=row.map_index,
            iteration=row.iteration,
            ti_id=str(row.ti_id),
            try_number=row.try_number,
            state=row.state,
            updated_at=row.end_date,
            times_out_at=row.end_date if row.is_overdue else None,
            queued_at=None,
            next_kwargs=None,
            dag_version_id=row.dag_version_id and str(row.dag_version_id),
            row=parse_request_row(row),
            run_type=row.run_type,
            started_by=row.triggering_user_name,
        )
        for row in fetch_rows(query.where(*conditions))
    ]
