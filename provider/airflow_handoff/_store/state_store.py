"""Read the task state store of Airflow 3.3 and later."""

from __future__ import annotations

from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import select

from airflow_handoff._schema import keys
from airflow_handoff._store.sql import fetch_rows
from airflow_handoff.compat.versions import HAS_TASK_STATE_STORE


def may_have_once_results(dag_id: str, run_id: str, task_id: str) -> bool:
    """Return whether an instance of a task has a ``once()`` result, or could be storing one right now."""
    if not HAS_TASK_STATE_STORE:
        return False
    from airflow.models.task_state_store import TaskStateStoreModel

    task = {"dag_id": dag_id, "run_id": run_id, "task_id": task_id}
    # Check this first, because a task that stops running in between has stored its results.
    asking = select(TI.id).filter_by(**task, custom_operator_name="@task.asking")
    if fetch_rows(asking.where(TI.state.in_(("scheduled", "queued", "running"))).limit(1)):
        return True
    is_result = TaskStateStoreModel.key.startswith(keys.ONCE_RESULT, autoescape=True)
    return bool(fetch_rows(select(TaskStateStoreModel.key).filter_by(**task).where(is_result).limit(1)))
