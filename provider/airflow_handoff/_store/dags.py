"""Read serialized Dags."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from airflow.configuration import conf
from airflow.models.dag import DagModel
from airflow.models.dag_version import DagVersion
from airflow.models.dagcode import DagCode
from airflow.models.dagrun import DagRun
from airflow.models.serialized_dag import SerializedDagModel
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, cast, select

from airflow_handoff._schema import keys
from airflow_handoff._schema.envelopes import list_serialized_tasks, strip_envelopes
from airflow_handoff._store.cache import LruCache
from airflow_handoff._store.records import (
    to_id_column_type,
)
from airflow_handoff._store.sql import (
    borrow_session,
    fetch_rows,
    fetch_scalar,
    match_exactly,
    open_read_session,
    sort_query,
)

#: Dags by the ID and the hash of their version, because Airflow can update a version in place. The size is
#: the number of tasks, each of which takes about 1 KB.
_DESERIALIZED_DAGS = LruCache[tuple[Any, str], Any](max_entries=256, max_total_size=20_000)


def read_serialized_tasks(dag_id: str, dag_version_id: str | None = None) -> dict[str, dict[str, Any]]:
    """Return a Dag's serialized tasks by ID, without running Dag code. Defaults to the latest version."""
    tasks = list_serialized_tasks(read_serialized_dag(dag_id, dag_version_id))
    return {task["task_id"]: task for task in tasks if "task_id" in task}


def read_serialized_dag(dag_id: str, dag_version_id: str | None) -> dict[str, Any]:
    """Return the ``dag`` object of a serialized Dag with its ``__version``, or ``{}`` if there is none."""
    query = select(SerializedDagModel).where(SerializedDagModel.dag_id == dag_id)
    if dag_version_id is not None:
        column = SerializedDagModel.dag_version_id
        query = query.where(column == to_id_column_type(column, dag_version_id))
    with open_read_session() as session:
        model = session.scalar(sort_query(query, SerializedDagModel.created_at.desc()).limit(1))
        data = None if model is None else model.data
    if not data:
        return {}
    return {**data.get("dag", data), "__version": data.get("__version")}


def read_param_schemas(dag_id: str, dag_version_id: str | None) -> list[tuple[str, dict[str, Any]]]:
    """Return the name and the schema of each param of a Dag and of its tasks."""
    if dag_version_id is None:  # The latest version can change.
        return _read_param_schemas.__wrapped__(dag_id, None)
    return _read_param_schemas(dag_id, dag_version_id)


@functools.lru_cache(maxsize=256)
def _read_param_schemas(dag_id: str, dag_version_id: str | None) -> list[tuple[str, dict[str, Any]]]:
    dag = read_serialized_dag(dag_id, dag_version_id)
    schemas = []
    for owner in (dag, *(task.get("__var", task) for task in dag.get("tasks", ()))):
        for name, param in dict(owner.get("params") or ()).items():
            if isinstance(param, dict) and (schema := strip_envelopes(param.get("schema"))):
                schemas.append((name, schema))
    return schemas


def list_native_dag_ids() -> list[str]:
    """Return the IDs of the current Dags that are not defined in a Python file."""
    query = select(DagModel.dag_id).where(~DagModel.is_stale, ~DagModel.fileloc.endswith(".py"))
    return sorted(dag_id for (dag_id,) in fetch_rows(query))


def read_version_hash(dag_version_id: str) -> str | None:
    """Return the hash of a Dag version. Airflow updates a version in place if it has no task instances."""
    column = SerializedDagModel.dag_version_id
    query = select(SerializedDagModel.dag_hash).where(column == to_id_column_type(column, dag_version_id))
    return fetch_scalar(query)


def read_latest_version(dag_id: str) -> Any:
    """Return the ID of a Dag's latest version, or ``None`` if it has none."""
    query = select(DagVersion.id).where(DagVersion.dag_id == dag_id)
    return fetch_scalar(query.order_by(DagVersion.version_number.desc()).limit(1))


class StoredVersion(NamedTuple):
    """A version of a Dag."""

    version_id: str
    number: int
    created_at: datetime


def read_versions_since(dag_id: str, since: datetime) -> list[StoredVersion]:
    """Return the versions that were created after a time, and the last two before it, oldest first."""
    query = select(DagVersion.id, DagVersion.version_number, DagVersion.created_at)
    query = query.where(DagVersion.dag_id == dag_id).order_by(DagVersion.version_number.desc())
    rows = fetch_rows(query.where(DagVersion.created_at > since))
    rows += fetch_rows(query.where(DagVersion.created_at <= since).limit(2))
    return [
        StoredVersion(str(version_id), number, created_at) for version_id, number, created_at in rows[::-1]
    ]


def is_run_pinned(dag_id: str, run_id: str) -> bool:
    """Return whether a run keeps its own Dag version. Without a versioned bundle, it uses the latest."""
    query = select(DagRun.bundle_version).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id)
    return any(version is not None for (version,) in fetch_rows(query))


def read_retries(dag_id: str, dag_version_id: str, task_id: str) -> int:
    """Return a task's ``retries`` in one Dag version."""
    task = read_serialized_tasks(dag_id, dag_version_id).get(task_id, {})
    retries = task.get("partial_kwargs", task).get("retries")
    if isinstance(retries, int):
        return retries
    return int(conf.getint("core", "default_task_retries"))


# A version changes only if all of its runs were deleted, and this value is only displayed.
@functools.lru_cache(maxsize=512)
def read_run_timeout(dag_id: str, dag_version_id: str) -> timedelta | None:
    """Return ``dagrun_timeout`` in one Dag version."""
    seconds = read_serialized_dag(dag_id, dag_version_id).get("dagrun_timeout")
    if not isinstance(seconds, (int, float)):
        return None
    return timedelta(seconds=seconds)


@functools.lru_cache(maxsize=512)
def read_version_number(dag_version_id: str) -> int | None:
    """Return the number under which the Airflow UI shows a Dag version."""
    query = select(DagVersion.version_number).where(
        DagVersion.id == to_id_column_type(DagVersion.id, dag_version_id)
    )
    return fetch_scalar(query)


def read_task(ti_id: str) -> Any:
    """Return the deserialized task of a task instance, at the Dag version that it runs.

    Other callers get the same object, so it must not be changed.
    """
    query = select(TI.task_id, TI.dag_version_id, SerializedDagModel.dag_hash).where(
        TI.id == to_id_column_type(TI.id, ti_id), SerializedDagModel.dag_version_id == TI.dag_version_id
    )
    with open_read_session() as session:
        task_id, version_id, dag_hash = session.execute(query).one()
    dag = _DESERIALIZED_DAGS.get((version_id, dag_hash))
    if dag is None:
        dag = _deserialize_and_cache_dag(version_id)
    return dag.get_task(task_id)


def _deserialize_and_cache_dag(version_id: Any) -> Any:
    query = select(SerializedDagModel).where(SerializedDagModel.dag_version_id == version_id)
    with open_read_session() as session:
        model = session.scalars(query).one()
        dag = model.dag
        _DESERIALIZED_DAGS.put((version_id, model.dag_hash), dag, size=len(dag.task_dict))
    return dag


class SourceVersion(NamedTuple):
    """Identifies the source and the tasks of a Dag version. Airflow can update either in place."""

    dag_id: str
    dag_version_id: str
    dag_hash: str
    source_hash: str


def read_source_version(ti_id: str) -> SourceVersion | None:
    """Return the version that a task instance runs, or ``None`` if its source is not stored."""
    query = select(TI.dag_id, TI.dag_version_id, SerializedDagModel.dag_hash, DagCode.source_code_hash).where(
        TI.id == to_id_column_type(TI.id, ti_id),
        SerializedDagModel.dag_version_id == TI.dag_version_id,
        DagCode.dag_version_id == TI.dag_version_id,
    )
    return next((SourceVersion(*map(str, row)) for row in fetch_rows(query)), None)


def read_source(dag_version_id: str) -> str:
    """Return the source of a Dag version's file."""
    column = DagCode.dag_version_id
    query = select(DagCode.source_code).where(column == to_id_column_type(column, dag_version_id))
    return fetch_scalar(query) or ""


def read_params(ti_id: str) -> dict[str, Any]:
    """Return the params that a Python task would have: those of the Dag and the task, and the run's conf."""
    task = read_task(ti_id)
    params = {**task.dag.params.dump(), **task.params.dump()}
    if conf.getboolean("core", "dag_run_conf_overrides_params"):
        query = select(DagRun.conf).join(TI.dag_run).where(TI.id == to_id_column_type(TI.id, ti_id))
        with open_read_session() as session:
            params.update(session.scalar(query.select_from(TI)) or {})
    return params


def read_all_tasks() -> list[Any]:
    """Return the deserialized tasks of the latest version of every Dag."""
    with open_read_session() as session:
        return [
            task for dag in SerializedDagModel.read_all_dags(session=session).values() for task in dag.tasks
        ]


def read_any_instance(dag_id: str, run_id: str, task_id: str) -> Any:
    """Return ``dag_id``, ``run_id``, ``task_id`` and ``dag_version_id`` of a task's instance, or ``None``."""
    query = select(TI.dag_id, TI.run_id, TI.task_id, TI.dag_version_id)
    rows = fetch_rows(query.where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id).limit(1))
    return rows[0] if rows else None


def has_request_instance(dag_id: str, run_id: str, task_id: str, is_request: Callable[[Any], bool]) -> bool:
    """Return whether any instance of a task in a Dag run is a request. This does not need the HITL models.

    A task can have thousands of instances, so *is_request* gets only those that can differ: one for each Dag
    version, and those that may have a request state.
    """
    same_task = (TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id)
    instances = select(TI).where(*same_task)
    versions = fetch_rows(select(TI.dag_version_id).where(*same_task).distinct())
    queries = [instances.where(TI.dag_version_id == version_id).limit(1) for (version_id,) in versions]
    queries.append(instances.where(cast(TI.next_kwargs, Text).contains(f'"{keys.STATE}"', autoescape=True)))
    with open_read_session() as session, borrow_session(session):
        return any(is_request(ti) for query in queries for ti in session.scalars(query).unique())


def find_first_instance_value(
    dag_id: str, run_id: str, states: Collection[str], read_value: Callable[[Any], str | None]
) -> str | None:
    """Call *read_value* on a run's task instances in these states, and return the first non-empty result."""
    query = select(TI).where(
        match_exactly(TI.dag_id, dag_id), match_exactly(TI.run_id, run_id), TI.state.in_(states)
    )
    with open_read_session() as session, borrow_session(session):
        return next(filter(None, map(read_value, session.scalars(query).unique())), None)


def read_teams(dag_ids: Collection[str]) -> dict[str, str | None]:
    """Return the team of each Dag, omitting Dags that do not exist."""
    from airflow.models.dagbundle import DagBundleModel
    from airflow.models.team import Team

    query = select(DagModel.dag_id, Team.name).select_from(DagModel).where(DagModel.dag_id.in_(dag_ids))
    query = query.join(DagBundleModel, DagBundleModel.name == DagModel.bundle_name)
    return {dag_id: team for dag_id, team in fetch_rows(query.outerjoin(DagBundleModel.teams))}


def read_team_names() -> list[str]:
    """Return the names of all teams."""
    from airflow.models.team import Team

    return [name for (name,) in fetch_rows(select(Team.name))]


def filter_existing_dags(dag_ids: Collection[str]) -> set[str]:
    """Return the IDs of those Dags that have not been deleted."""
    return set(read_teams(dag_ids))


def is_callback(task: Mapping[str, Any]) -> bool:
    """Return whether a serialized task is an ``ExternalCallbackOperator``."""
    fields = task.get("template_fields") or ()
    return "approval_key" in fields and ("payload_schema" in fields or "on_fatal" in fields)
