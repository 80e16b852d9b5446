"""Search the records of a Dag run for the hash of a file."""

from __future__ import annotations

from airflow.models.hitl import HITLDetail
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.xcom import XComModel
from sqlalchemy import Text, cast, or_, select

from airflow_handoff._store import audit_log
from airflow_handoff._store.sql import fetch_rows


def read_entries(dag_id: str, run_id: str, sha256: str) -> list[audit_log.AnyLogEntry]:
    """Return the audit log entries that have the hash, including Airflow's."""
    of_run = (Log.dag_id == dag_id, Log.run_id == run_id)
    return audit_log.read_matching_entries(*of_run, Log.extra.contains(sha256))


def is_mentioned(dag_id: str, run_id: str, sha256: str) -> bool:
    """Return whether an XCom, a HITL row or the state of a pending request has the hash."""
    xcoms = select(XComModel.task_id).where(XComModel.dag_id == dag_id, XComModel.run_id == run_id)
    tasks = select(TI.task_id).outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    tasks = tasks.where(TI.dag_id == dag_id, TI.run_id == run_id)
    searches = (
        (tasks, (TI.next_kwargs, HITLDetail.params, HITLDetail.params_input)),
        (xcoms, (XComModel.key, XComModel.value)),
    )
    for query, columns in searches:
        matches = (cast(column, Text).contains(sha256) for column in columns)
        if fetch_rows(query.where(or_(*matches)).limit(1)):
            return True
    return False
