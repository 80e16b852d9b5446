"""Read and write XComs and the task state store in the database, without Airflow's serializers."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from uuid import UUID

from airflow.models.dagrun import DagRun
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from sqlalchemy import Text, cast, delete, func, select, tuple_

from airflow_handoff._schema import keys
from airflow_handoff._store.records import (
    RequestRecord,
    TaskKey,
    build_iteration_column,
    build_map_index_column,
)
from airflow_handoff._store.sql import fetch_rows, fetch_scalar, sort_query
from airflow_handoff.compat.versions import HAS_REGIONS, HAS_TASK_STATE_STORE

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect


def match_xcom_keys(*names: str) -> ColumnElement[bool]:
    """Match XComs by key in a query that also selects tasks.

    ``IS TRUE`` keeps the database from reading the index on the key, which has the XComs of all runs.
    """
    return XComModel.key.in_(names).is_(True)


def read_run_xcoms(
    dag_id: str,
    run_id: str,
    key: str,
    task_ids: Sequence[str] | None = None,
    decode_value: Callable[[Any], Any] | None = None,
) -> dict[TaskKey, Any]:
    """Read the serialized XComs named *key* of a run.

    :param task_ids: The tasks to include. Defaults to all.
    :param decode_value: Converts each stored value. By default, strings are parsed as JSON.
    """
    query = _select_xcoms(key).where(XComModel.dag_id == dag_id, XComModel.run_id == run_id)
    if task_ids is not None:
        query = query.where(XComModel.task_id.in_(task_ids))
    return _fetch_by_task_key(query, decode_value or _decode_value)


def read_task_xcoms(records: Collection[RequestRecord], key: str) -> dict[TaskKey, Any]:
    """Read the serialized XComs named *key* of several task instances."""
    if not records:
        return {}
    xcom_model: Any = XComModel
    if not HAS_REGIONS:
        task = tuple_(xcom_model.dag_id, xcom_model.run_id, xcom_model.task_id, xcom_model.map_index)
        return _fetch_by_task_key(
            _select_xcoms(key).where(task.in_([record.task_key[:4] for record in records])), _decode_value
        )
    task_keys = {UUID(record.ti_id): record.task_key for record in records}
    query = select(xcom_model.task_instance_id, xcom_model.value).where(
        xcom_model.task_instance_id.in_(task_keys)
    )
    return {
        task_keys[ti_id]: _decode_value(value)
        for ti_id, value in fetch_rows(query.where(match_xcom_keys(key)))
    }


def read_by_prefix(record: RequestRecord, prefix: str) -> dict[str, Any]:
    """Read the serialized XComs of one task instance whose keys start with *prefix*, by key."""
    xcom_model: Any = XComModel
    query = select(xcom_model.key, xcom_model.value).where(xcom_model.key.startswith(prefix, autoescape=True))
    if HAS_REGIONS:
        query = query.where(xcom_model.task_instance_id == UUID(record.ti_id))
    else:
        query = query.where(
            xcom_model.dag_id == record.dag_id,
            xcom_model.run_id == record.run_id,
            xcom_model.task_id == record.task_id,
            xcom_model.map_index == record.task_key.map_index,
        )
    return {key: _decode_value(value) for key, value in fetch_rows(query)}


def read_source_index(dag_id: str, run_id: str, task_id: str, key: str, position: int) -> int | None:
    """Return the map index whose XCom has this position when another task expands over a mapped task."""
    query = _select_xcoms(key).where(
        XComModel.dag_id == dag_id, XComModel.run_id == run_id, XComModel.task_id == task_id
    )
    query = query.with_only_columns(_select_xcom_map_index()).order_by(None).order_by(XComModel.map_index)
    return fetch_scalar(query.offset(position).limit(1))


def _fetch_by_task_key(query: AnySelect, decode_value: Callable[[Any], Any]) -> dict[TaskKey, Any]:
    return {TaskKey(*task): decode_value(value) for *task, value in fetch_rows(query)}


def _select_xcom_map_index() -> Any:
    return build_map_index_column() if HAS_REGIONS else XComModel.map_index


def _select_xcoms(key: str) -> AnySelect:
    """Select the XComs named *key*, with the latest loop iteration last."""
    task_columns = (
        XComModel.dag_id,
        XComModel.run_id,
        XComModel.task_id,
        _select_xcom_map_index().label("map_index"),
    )
    query = select(*task_columns, build_iteration_column().label("iteration"), XComModel.value).where(
        match_xcom_keys(key)
    )
    if not HAS_REGIONS:
        return query
    xcom_model: Any = XComModel
    return sort_query(query.select_from(XComModel).join(TI, TI.id == xcom_model.task_instance_id), TI.id)


def _decode_value(value: Any) -> Any:
    if isinstance(value, str):
        with contextlib.suppress(ValueError):
            return json.loads(value)
    return value


def measure_xcom_chars(dag_id: str, run_id: str, key: str, task_ids: Sequence[str]) -> int:
    """Return the total size of XComs in characters, without loading them."""
    query = select(func.sum(func.length(cast(XComModel.value, Text)))).where(
        XComModel.dag_id == dag_id,
        XComModel.run_id == run_id,
        match_xcom_keys(key),
        XComModel.task_id.in_(task_ids),
    )
    return int(fetch_scalar(query) or 0)


def store_xcoms(record: RequestRecord, values: Mapping[str, Any]) -> None:
    """Add or replace XComs, whose values are already serialized."""
    model: Any = XComModel
    with create_session(scoped=False) as session:
        if HAS_REGIONS:
            from airflow.models.xcom import XComModelV2

            model = XComModelV2
            task: dict[str, Any] = {"task_instance_id": UUID(record.ti_id)}
        else:
            run = {"dag_id": record.dag_id, "run_id": record.run_id}
            dag_run_id = session.scalar(select(DagRun.id).filter_by(**run))
            task = {**run, "dag_run_id": dag_run_id, "task_id": record.task_id, "map_index": record.map_index}
        replaced = delete(model).filter_by(**task).where(model.key.in_(values))
        session.execute(replaced.execution_options(synchronize_session=False))
        session.add_all(model(**task, key=key, value=value) for key, value in values.items())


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
