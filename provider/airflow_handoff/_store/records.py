"""Read task instances with their requests, and Dag runs.

Each function opens its own session, so no connection is held between calls.
"""

from __future__ import annotations

import functools
import importlib
import uuid
from collections import namedtuple
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.jobs.job import Job
from airflow.models.dag import DagModel
from airflow.models.dagrun import DagRun
from airflow.models.taskinstance import TaskInstance as TI
from pydantic import TypeAdapter
from sqlalchemy import JSON, Text, and_, case, cast, false, literal_column, null, select, tuple_

from airflow_handoff._store import edge_jobs
from airflow_handoff._store.sql import fetch_rows, fetch_scalar, open_read_session, parse_json
from airflow_handoff.compat.versions import HAS_PARTITIONS, HAS_REGIONS

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnyRow, AnySelect

#: States in which a request is open.
SUSPENDED_STATES = frozenset({"awaiting_input", "deferred"})
#: The operator names of non-Python tasks.
NON_PYTHON_OPERATORS = frozenset({"@task.stub", "@task.runtime", "ExternalRuntimeOperator"})
#: The columns that identify an instance in its run. Before Airflow 3.4, a clear changes the ID.
INSTANCE_KEY_COLUMNS = ("task_id", "region_id", "region_index") if HAS_REGIONS else ("task_id", "map_index")
#: The JSON columns of ``hitl_detail``.
_JSON_COLUMNS = (
    "options",
    "defaults",
    "params",
    "assignees",
    "responded_by",
    "chosen_options",
    "params_input",
)


class Region(NamedTuple):
    """The loop or task expansion that contains a task instance (Airflow 3.4+).

    :param region_index: ``None`` if the map index selects the instance.
    """

    region_id: str
    region_index: int | None = None

    @classmethod
    def from_mapping(cls, fields: Mapping[str, Any]) -> Region | None:
        """Parse the region from a query string or a task instance response, if it has one.

        :raises ValueError: If Airflow would consider it invalid.
        """
        if not HAS_REGIONS or fields.get("region_id") is None:
            return None
        region_id = TypeAdapter(uuid.UUID).validate_python(fields["region_id"])
        index = TypeAdapter(int | None).validate_python(fields.get("region_index"))
        if index is not None and not abs(index) < 2**31:
            raise ValueError(f"no task instance has the region_index {index}")
        return cls(str(region_id), index)

    @property
    def query(self) -> dict[str, str]:
        """The query parameters for Airflow's endpoints."""
        return {name: str(value) for name, value in self._asdict().items() if value is not None}


#: A loop iteration, given by its number (starting at 1) or, as in Airflow's API, by its region.
Iteration = int | Region


class TaskKey(NamedTuple):
    """Identifies a task instance. In a loop, *iteration* defaults to the latest."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int = -1
    iteration: Iteration | None = None

    def __str__(self) -> str:
        path = f"{self.dag_id}/{self.run_id}/{self.task_id}"
        if self.map_index >= 0:
            path += f"/{self.map_index}"
        if isinstance(self.iteration, int):
            path += f"/iteration={self.iteration}"
        return path


@dataclass(frozen=True)
class RequestRow:
    """A row of Airflow's ``hitl_detail`` table."""

    subject: str
    body: str | None
    options: tuple[str, ...]
    multiple: bool
    params: dict[str, Any]
    assignees: tuple[dict[str, Any], ...]
    created_at: datetime
    responded_at: datetime | None
    responded_by: dict[str, Any] | None
    chosen_options: tuple[str, ...]
    params_input: dict[str, Any]
    defaults: Sequence[str] | None = None

    @property
    def fields(self) -> dict[str, dict[str, Any]]:
        """The form fields with ``value`` and optional ``schema``. Older providers store only the value."""
        return {
            name: field if isinstance(field, dict) and "value" in field else {"value": field}
            for name, field in self.params.items()
        }


@dataclass(frozen=True)
class RequestRecord:
    """A task instance with its request and details of its Dag run.

    :param ti_id: The ID of the current attempt.
    :param updated_at: The last change. For a suspended task, this is when it was suspended.
    :param next_kwargs: The serialized resume kwargs.
    :param scheduler_seen_at: The last heartbeat of the scheduler that queued the task, if it is running.
    :param row: ``None`` if the task has not created a request.
    :param operator: The class or decorator name, such as ``@task.approval``.
    :param non_python: Whether it is a non-Python task.
    :param dag_gone: Whether the task cannot resume because its Dag file was removed.
    :param iteration: The loop iteration, starting at 1, or ``None`` outside a loop.
    :param started_by: The name that Airflow recorded for the requester. It does not identify an account.
    :param triggered_by: What triggered the run, such as ``ui``, ``rest_api`` or ``cli``.
    :param times_out_at: When Airflow resumes the suspended task.
    :param plain_kwargs: Whether *next_kwargs* is known to have no serialization envelopes.
    :param bundle_version: The bundle version to which the run is pinned, if any.
    :param edge_job_unfinished: Whether an Edge worker has yet to report the exit of the task's process.
    :param partition_key: The partition of the run, if it has one.
    :param run_after: When the run was triggered, or the time for which it was scheduled.
    """

    dag_id: str
    run_id: str
    task_id: str
    map_index: int
    ti_id: str
    try_number: int
    state: str | None
    updated_at: datetime | None
    queued_at: datetime | None
    next_kwargs: Any
    dag_version_id: str | None
    row: RequestRow | None
    scheduler_seen_at: datetime | None = None
    non_python: bool = False
    dag_gone: bool = False
    iteration: int | None = None
    region: Region | None = None
    run_type: str | None = None
    started_by: str | None = None
    started_at: datetime | None = None
    operator: str | None = None
    times_out_at: datetime | None = None
    dag_paused: bool = False
    triggered_by: str | None = None
    plain_kwargs: bool = False
    bundle_version: str | None = None
    edge_job_unfinished: bool = False
    partition_key: str | None = None
    run_after: datetime | None = None
    pool: str | None = None
    logical_date: datetime | None = None
    dag_display_name: str | None = None
    rendered_map_index: str | None = None

    @property
    def task_key(self) -> TaskKey:
        """The task instance key, which is the same for all attempts."""
        return TaskKey(self.dag_id, self.run_id, self.task_id, self.map_index, self.iteration)

    @property
    def is_restarted(self) -> bool:
        """Whether it follows an earlier attempt. Before Airflow 3.4, the scheduler numbers a retry."""
        return self.try_number > 1 or self.state == "up_for_retry"


@dataclass(frozen=True)
class RunRecord:
    """A Dag run."""

    dag_id: str
    run_id: str
    state: str
    logical_date: datetime | None
    start_date: datetime | None
    end_date: datetime | None


def build_raw_kwargs_column() -> Any:
    """Select the serialized resume kwargs. Deserializing them could run code or fail."""
    return literal_column("task_instance.next_kwargs", JSON).label("next_kwargs")


@functools.cache
def build_map_index_column() -> Any:
    """Select the public map index. On Airflow 3.4 the column also holds loop iterations."""
    if not HAS_REGIONS:
        return TI.map_index
    return importlib.import_module("airflow.models.task_coordinates").public_map_index_expression(TI)


@functools.cache
def build_iteration_column() -> Any:
    """Select the loop iteration. Instances of a mapped task are in a nested region."""
    if not HAS_REGIONS:
        return null()
    ti_model: Any = TI
    region = importlib.import_module("airflow.models.dynamic_region").DynamicRegion
    number = case((region.node_id == TI.task_id, region.parent_region_index), else_=ti_model.region_index)
    return select(number).where(region.id == ti_model.region_id).correlate(TI).scalar_subquery()


def _select_region_columns() -> tuple[Any, ...]:
    if not HAS_REGIONS:
        return null().label("region_id"), null().label("region_index")
    ti_model: Any = TI
    return ti_model.region_id, ti_model.region_index


def _parse_region(row: Any) -> Region | None:
    """Parse the columns of :func:`_select_region_columns`. The nil UUID means no region."""
    if row.region_id is None or not row.region_id.int:
        return None
    return Region(str(row.region_id), row.region_index)


def _match_index_and_iteration(map_index: int, iteration: Iteration | None) -> Any:
    """Match a task instance by map index and iteration, or by region as Airflow does."""
    if iteration is None:
        return build_map_index_column() == map_index
    if not isinstance(iteration, Region):
        return and_(build_map_index_column() == map_index, build_iteration_column() == iteration)
    ti_model: Any = TI
    is_in_region = ti_model.region_id == uuid.UUID(iteration.region_id)
    if iteration.region_index is None:
        return and_(is_in_region, build_map_index_column() == map_index)
    if map_index not in (-1, iteration.region_index):
        return false()
    return and_(is_in_region, ti_model.region_index == iteration.region_index)


def list_row_columns(table: Any) -> list[Any]:
    """Select the columns of a :class:`RequestRow` from the ``hitl_detail`` model or its table's columns."""
    # Parsing JSON one row at a time, in parse_request_row(), spares the garbage collector in long lists.
    texts = [cast(getattr(table, name), Text).label(name) for name in _JSON_COLUMNS]
    return [table.subject, table.body, table.multiple, table.created_at, table.responded_at, *texts]


@functools.cache
def select_task_columns() -> AnySelect:
    """Select a :class:`RequestRecord` without the details of its Dag, run and scheduler."""
    from airflow.models.hitl import HITLDetail

    return select(
        TI.dag_id,
        TI.run_id,
        TI.task_id,
        build_map_index_column().label("map_index"),
        build_iteration_column().label("iteration"),
        *_select_region_columns(),
        TI.id,
        TI.try_number,
        TI.state,
        TI.updated_at,
        TI.queued_dttm,
        cast(build_raw_kwargs_column(), Text).label("next_kwargs"),
        TI.custom_operator_name,
        TI.trigger_timeout,
        *list_row_columns(HITLDetail),
    ).outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)


def select_request_columns() -> AnySelect:
    """Select all columns of a :class:`RequestRecord`."""
    return _build_request_query(edge_jobs.has_job_table())


@functools.cache
def _build_request_query(has_edge_jobs: bool) -> AnySelect:
    edge_job_unfinished = edge_jobs.match_unfinished_job() if has_edge_jobs else null()
    query = select_task_columns().add_columns(
        TI.dag_version_id,
        Job.latest_heartbeat.label("scheduler_seen_at"),
        DagModel.is_stale.label("dag_is_stale"),
        DagModel.is_paused.label("dag_is_paused"),
        DagRun.triggered_by,
        DagRun.bundle_version,
        DagRun.run_type,
        DagRun.triggering_user_name.label("started_by"),
        DagRun.start_date.label("started_at"),
        edge_job_unfinished.label("edge_job_unfinished"),
        (DagRun.partition_key if HAS_PARTITIONS else null()).label("partition_key"),
        DagRun.run_after,
        TI.pool,
        DagRun.logical_date,
        DagModel._dag_display_property_value.label("dag_display_name"),
        TI._rendered_map_index.label("rendered_map_index"),
    )
    return (
        query.outerjoin(Job, (Job.id == TI.queued_by_job_id) & (Job.state == "running"))
        .outerjoin(DagRun, (DagRun.dag_id == TI.dag_id) & (DagRun.run_id == TI.run_id))
        .outerjoin(DagModel, DagModel.dag_id == TI.dag_id)
    )


@functools.cache
def _build_result_type() -> Any:
    """Return a named tuple for :func:`select_request_columns`. SQLAlchemy's rows have slow attributes."""
    names = [column["name"] for column in _build_request_query(has_edge_jobs=False).column_descriptions]
    return namedtuple("Result", names, defaults=[None] * len(names))


def parse_request_row(row: Any) -> RequestRow:
    """Convert a result row of :func:`list_row_columns`."""
    return RequestRow(
        subject=row.subject,
        body=row.body,
        options=tuple(parse_json(row.options) or ()),
        multiple=bool(row.multiple),
        params=parse_json(row.params) or {},
        assignees=tuple(parse_json(row.assignees) or ()),
        created_at=row.created_at,
        responded_at=row.responded_at,
        responded_by=parse_json(row.responded_by),
        chosen_options=tuple(parse_json(row.chosen_options) or ()),
        params_input=parse_json(row.params_input) or {},
        defaults=parse_json(row.defaults),
    )


def _get_state_name(state: object) -> str:
    """Return a state as a string, whether it is one already or an enum member."""
    return str(getattr(state, "value", state))


def parse_request_record(result: AnyRow) -> RequestRecord:
    """Convert a result row of :func:`select_request_columns` or :func:`select_task_columns`."""
    row = _build_result_type()(*result)
    return RequestRecord(
        dag_id=row.dag_id,
        run_id=row.run_id,
        task_id=row.task_id,
        map_index=row.map_index,
        ti_id=str(row.id),
        try_number=row.try_number,
        state=None if row.state is None else _get_state_name(row.state),
        updated_at=row.updated_at,
        queued_at=row.queued_dttm,
        next_kwargs=parse_json(row.next_kwargs),
        plain_kwargs='"__' not in (row.next_kwargs or ""),
        dag_version_id=None if row.dag_version_id is None else str(row.dag_version_id),
        row=None if row.subject is None else parse_request_row(row),
        dag_paused=bool(row.dag_is_paused),
        triggered_by=row.triggered_by and row.triggered_by.value,
        scheduler_seen_at=row.scheduler_seen_at,
        non_python=row.custom_operator_name in NON_PYTHON_OPERATORS,
        # A run of a versioned bundle can still load the Dag from its bundle version.
        dag_gone=bool(row.dag_is_stale) and row.bundle_version is None,
        iteration=row.iteration,
        region=_parse_region(row),
        run_type=row.run_type,
        started_by=row.started_by,
        started_at=row.started_at,
        operator=row.custom_operator_name,
        times_out_at=row.trigger_timeout,
        bundle_version=row.bundle_version,
        edge_job_unfinished=bool(row.edge_job_unfinished),
        partition_key=row.partition_key,
        run_after=row.run_after,
        pool=row.pool,
        logical_date=row.logical_date,
        dag_display_name=row.dag_display_name,
        rendered_map_index=row.rendered_map_index,
    )


def read_request(
    dag_id: str, run_id: str, task_id: str, map_index: int, iteration: Iteration | None = None
) -> RequestRecord | None:
    """Read a task instance, or return ``None``. *iteration* defaults to the latest."""
    query = select_request_columns().where(
        TI.dag_id == dag_id,
        TI.run_id == run_id,
        TI.task_id == task_id,
        _match_index_and_iteration(map_index, iteration),
    )
    # IDs are ordered by time. Sorting in SQL would exceed MySQL's sort buffer for a large request.
    row = max(fetch_rows(query), key=lambda row: row.id, default=None)
    return None if row is None else parse_request_record(row)


def read_requests(keys: Sequence[TaskKey]) -> list[RequestRecord]:
    """Read several task instances, including all of their loop iterations."""
    if not keys:
        return []
    key = tuple_(TI.dag_id, TI.run_id, TI.task_id, build_map_index_column())
    query = select_request_columns().where(key.in_([task_key[:4] for task_key in keys]))
    return [parse_request_record(row) for row in fetch_rows(query)]


def read_restarted_tasks(tasks: Collection[tuple[object, ...]]) -> list[RequestRecord]:
    """Read those task instances that follow an earlier attempt, given their IDs and their map indexes."""
    if not tasks:
        return []
    dag_ids, run_ids, task_ids, _ = map(set, zip(*tasks, strict=True))
    query = select_request_columns().where(
        TI.dag_id.in_(dag_ids),
        TI.run_id.in_(run_ids),
        TI.task_id.in_(task_ids),
        (TI.try_number > 1) | (TI.state == "up_for_retry"),
    )
    return [parse_request_record(row) for row in fetch_rows(query) if tuple(row[:4]) in tasks]


def read_attempt(ti_id: str) -> RequestRecord | None:
    """Read a task instance by the ID of its current attempt."""
    query = select_request_columns().where(TI.id == to_id_column_type(TI.id, ti_id))
    with open_read_session() as session:
        row = session.execute(query).one_or_none()
        return None if row is None else parse_request_record(row)


def read_run_requests(dag_id: str, run_id: str) -> list[RequestRecord]:
    """Read the task instances of a run that have a request, oldest first."""
    from airflow.models.hitl import HITLDetail

    has_request = HITLDetail.ti_id.is_not(None)
    query = select_request_columns().where(TI.dag_id == dag_id, TI.run_id == run_id, has_request)
    records = map(parse_request_record, fetch_rows(query))
    return sorted(records, key=lambda item: (item.row and item.row.created_at, item.task_id, item.map_index))


def read_stopped_without_request(dag_id: str, run_id: str, task_ids: Collection[str]) -> list[RequestRecord]:
    """Read the instances of these tasks that have failed or were skipped before they asked."""
    from airflow.models.hitl import HITLDetail

    query = select_request_columns().where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id.in_(task_ids))
    query = query.where(TI.state.in_(("failed", "skipped")), HITLDetail.ti_id.is_(None))
    return [parse_request_record(row) for row in fetch_rows(query)]


def read_instance_indexes(dag_id: str, run_id: str) -> dict[str, tuple[int, int | None]]:
    """Map the attempt IDs of a run to their map index and iteration."""
    query = select(TI.id, build_map_index_column(), build_iteration_column()).where(
        TI.dag_id == dag_id, TI.run_id == run_id
    )
    return {str(ti_id): (index, iteration) for ti_id, index, iteration in fetch_rows(query)}


def read_runs(run_id: str, dag_id: str | None = None) -> list[RunRecord]:
    """Read the runs with this ID, optionally of one Dag."""
    query = select(
        DagRun.dag_id, DagRun.run_id, DagRun.state, DagRun.logical_date, DagRun.start_date, DagRun.end_date
    ).where(DagRun.run_id == run_id)
    if dag_id is not None:
        query = query.where(DagRun.dag_id == dag_id)
    return [
        RunRecord(run_dag_id, stored_run_id, _get_state_name(state), *dates)
        for run_dag_id, stored_run_id, state, *dates in fetch_rows(query.order_by(DagRun.dag_id))
    ]


def read_run_conf(dag_id: str, run_id: str) -> Any:
    """Read the configuration of a run."""
    return fetch_scalar(select(DagRun.conf).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id))


def read_run_version(dag_id: str, run_id: str) -> str | None:
    """Return the Dag version of the run's most recently started task, if any."""
    query = select(TI.dag_version_id).where(TI.dag_id == dag_id, TI.run_id == run_id)
    query = query.where(TI.dag_version_id.is_not(None), TI.start_date.is_not(None))
    version_id = fetch_scalar(query.order_by(TI.start_date.desc()).limit(1))
    return None if version_id is None else str(version_id)


def to_id_column_type(column: Any, value: str) -> Any:
    """Convert an ID to the column's type: a string on Airflow 3.1, and a UUID later."""
    return uuid.UUID(value) if _is_uuid_type(column.type) else value


@functools.cache
def _is_uuid_type(column_type: Any) -> bool:
    try:
        return column_type.python_type is uuid.UUID
    except NotImplementedError:
        return False
