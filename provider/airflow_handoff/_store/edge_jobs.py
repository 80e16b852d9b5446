"""Read whether an Edge worker has reported the exit of a task's process.

EdgeExecutor keeps one job row per attempt, and reuses it when the task resumes. A late report of the previous
process overwrites that row, so that the task stays queued or fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import column, exists, inspect, table

from airflow_handoff._store.sql import open_read_session
from airflow_handoff.compat.executors import uses_edge

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

_KEY_COLUMNS = ("dag_id", "task_id", "run_id", "map_index", "try_number")
_JOBS = table("edge_job", *map(column, (*_KEY_COLUMNS, "state")))
#: A job is ``restarting`` from when a worker fetches it until the worker reports its start.
_UNFINISHED_STATES = ("restarting", "running")
_table_exists = False


def has_job_table() -> bool:
    """Return whether there are jobs to read. The first scheduler with EdgeExecutor creates their table."""
    global _table_exists
    if not uses_edge():
        return False
    if not _table_exists:
        with open_read_session() as session:
            _table_exists = inspect(session.connection()).has_table(_JOBS.name)
    return _table_exists


def match_unfinished_job() -> ColumnElement[bool]:
    """Select whether the job of a task instance has a process that has not been reported as finished."""
    same_attempt = (_JOBS.c[name] == getattr(TI, name) for name in _KEY_COLUMNS)
    return exists().where(*same_attempt, _JOBS.c.state.in_(_UNFINISHED_STATES)).correlate(TI)
