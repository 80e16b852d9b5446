"""Distinguish the audit log entries of a Dag from those of a deleted Dag that had its ID.

Airflow does not record when a Dag was created, and its audit log outlives it. An entry is a deleted Dag's if:

- no Dag has its ID,
- it precedes a deletion that precedes all present versions of the Dag, or
- it precedes version 1, where ``airflow db clean`` cannot make a Dag start again with that version.

Airflow logs a deletion even if it fails or the user declines, and ``db clean`` removes old versions. So a run
that is older than the entry overrules the last two.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from typing import TYPE_CHECKING, Any

from airflow.models.dag import DagModel
from airflow.models.dag_version import DagVersion
from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from sqlalchemy import case, func, literal, null, select

from airflow_handoff._store.sql import fetch_rows
from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.compat.versions import KEEPS_LAST_DAG_VERSION

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

#: Airflow's events for deleting a Dag, in its REST API and in its CLI.
_DELETION_EVENTS = ("delete_dag", "cli_dag_delete")


def match_living_dags() -> ColumnElement[bool]:
    """Match the entries of the Dags that exist, without those of earlier Dags. Blocks on the database."""
    dag = select(DagModel.dag_id).where(DagModel.dag_id == Log.dag_id).correlate(Log)
    older_runs = select(DagRun.id).where(DagRun.dag_id == Log.dag_id, DagRun.queued_at <= Log.dttm)
    is_living: Any = dag.exists()
    if deletion_times := _read_deletion_times():
        times = {dag_id: literal(time, Log.dttm.type) for dag_id, time in deletion_times.items()}
        deleted_at = case(times, value=Log.dag_id, else_=null())
        is_living &= deleted_at.is_(None) | (deleted_at < Log.dttm) | older_runs.correlate(Log).exists()
    if KEEPS_LAST_DAG_VERSION:
        later_start = select(DagVersion.id).where(
            DagVersion.dag_id == Log.dag_id,
            DagVersion.version_number == 1,
            DagVersion.created_at > Log.dttm,
            ~older_runs.correlate(Log).exists(),
        )
        is_living &= ~later_start.correlate(Log).exists()
    return is_living  # type: ignore[no-any-return]


def filter_entries(entry_ids: Collection[int]) -> set[int]:
    """Return those entries that are about a deleted Dag. Blocks on the database."""
    query = select(Log.id).where(Log.id.in_(list(entry_ids)), ~match_living_dags())
    return {entry_id for (entry_id,) in fetch_rows(query)}


def read_deletions(dag_id: str) -> list[datetime]:
    """Return when users have deleted, or tried to delete, a Dag with this ID, oldest first."""
    query = select(Log.dttm).where(Log.dag_id == dag_id, Log.event.in_(_DELETION_EVENTS))
    return sorted(assume_utc(time) for (time,) in fetch_rows(query))


def _read_deletion_times() -> dict[str, datetime]:
    """Return when each ID that is in use again was last deleted."""
    older_versions = select(DagVersion.id).where(
        DagVersion.dag_id == Log.dag_id, DagVersion.created_at <= Log.dttm
    )
    query = select(Log.dag_id, func.max(Log.dttm)).join(DagModel, DagModel.dag_id == Log.dag_id)
    query = query.where(Log.event.in_(_DELETION_EVENTS), ~older_versions.correlate(Log).exists())
    return {dag_id: assume_utc(time) for dag_id, time in fetch_rows(query.group_by(Log.dag_id))}
