"""Recognize the task instances that a program runs, whichever SDK it uses."""

from __future__ import annotations

from typing import Any

from airflow.models.taskinstance import TaskInstance
from sqlalchemy import select

from airflow_handoff._schema.keys import ASK_METHOD
from airflow_handoff._store import dags, records
from airflow_handoff._store.records import to_id_column_type
from airflow_handoff._store.sql import open_read_session


def runs_program(ti: Any) -> bool:
    """Return whether one of Airflow's task instance objects is a non-Python task, also of a native Dag."""
    # A subclass of ExternalRuntimeOperator has a name of its own.
    if (
        ti.next_method == ASK_METHOD
        or (ti.custom_operator_name or ti.operator) in records.NON_PYTHON_OPERATORS
    ):
        return True
    return is_native_task(ti)


def is_program_attempt(ti_id: str) -> bool:
    """Like :func:`runs_program`, for the ID of a task instance."""
    with open_read_session() as session:
        ti = session.scalar(
            select(TaskInstance).where(TaskInstance.id == to_id_column_type(TaskInstance.id, ti_id))
        )
        return ti is not None and runs_program(ti)


def is_native_task(ti: Any) -> bool:
    """Return whether the task is a stub in its Dag version, as every task of a native Dag's program is."""
    tasks = dags.read_serialized_tasks(ti.dag_id, ti.dag_version_id and str(ti.dag_version_id))
    return bool(tasks.get(ti.task_id, {}).get("is_stub"))
