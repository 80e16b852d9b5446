"""Store several XComs of a task in one transaction. Airflow's endpoint takes one at a time."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from uuid import UUID

from airflow.models.dagrun import DagRun
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from sqlalchemy import delete, select

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat.versions import HAS_REGIONS


def store_xcoms(record: RequestRecord, values: Mapping[str, Any]) -> None:
    """Add or replace XComs, whose values are already serialized."""
    model: Any = XComModel
    with create_session(scoped=False) as session:
        if HAS_REGIONS:
            owner = UUID(record.ti_id)
            for key, value in values.items():
                model.set_for_attempt(
                    task_instance_id=owner, key=key, value=value, serialize=False, session=session
                )
            return
        run = {"dag_id": record.dag_id, "run_id": record.run_id}
        dag_run_id = session.scalar(select(DagRun.id).filter_by(**run))
        task = {**run, "dag_run_id": dag_run_id, "task_id": record.task_id, "map_index": record.map_index}
        replaced = delete(model).filter_by(**task).where(model.key.in_(values))
        session.execute(replaced.execution_options(synchronize_session=False))
        session.add_all(model(**task, key=key, value=value) for key, value in values.items())
