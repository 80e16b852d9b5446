"""The same task in other runs of its Dag."""

from __future__ import annotations

from collections.abc import Collection

from airflow.models.dagrun import DagRun
from airflow.models.taskinstance import TaskInstance as TI
from airflow.utils.session import create_session
from sqlalchemy import func, select

from airflow_handoff._store.inbox import select_question_subject
from airflow_handoff._store.records import (
    SUSPENDED_STATES,
    RequestRecord,
    build_map_index_column,
    parse_request_record,
    select_request_columns,
)
from airflow_handoff.compat.versions import HAS_PARTITIONS


def read_task_instances(
    record: RequestRecord, states: Collection[str], *, newer: bool, limit: int, subject: str | None = None
) -> list[RequestRecord]:
    """Read the task's instances in newer or older runs of the same partition, newest first.

    Runs are ordered by ``run_after``.

    :param subject: Of those instances, omit the suspended ones that are known to have another subject.
    """
    with create_session(scoped=False) as session:
        own_run = session.execute(
            select(DagRun.run_after, DagRun.id).filter_by(dag_id=record.dag_id, run_id=record.run_id)
        ).one()
        is_newer = (DagRun.run_after > own_run.run_after) | (
            (DagRun.run_after == own_run.run_after) & (DagRun.id > own_run.id)
        )
        is_wanted = is_newer if newer else ~is_newer
        query = (
            select(TI.id)
            .join(DagRun, (DagRun.dag_id == TI.dag_id) & (DagRun.run_id == TI.run_id))
            .where(
                TI.dag_id == record.dag_id,
                TI.task_id == record.task_id,
                build_map_index_column() == record.map_index,
            )
            .where(TI.state.in_(states), DagRun.id != own_run.id, is_wanted)
        )
        if HAS_PARTITIONS:
            query = query.where(DagRun.partition_key == record.partition_key)  # None becomes IS NULL.
        # Sorting whole rows is slow.
        ti_ids = list(session.scalars(query.order_by(DagRun.run_after.desc(), DagRun.id.desc()).limit(limit)))
        if not ti_ids:
            return []
        row_query = select_request_columns().where(TI.id.in_(ti_ids))
        if subject is not None:
            may_have_subject = func.coalesce(select_question_subject(), subject) == subject
            row_query = row_query.where(TI.state.not_in(sorted(SUSPENDED_STATES)) | may_have_subject)
        rows = {row.id: row for row in session.execute(row_query)}
    return [parse_request_record(rows[ti_id]) for ti_id in ti_ids if ti_id in rows]
