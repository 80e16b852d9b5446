"""What Airflow's database knows of requests, runs and answers, read in short sessions.

Every function opens its own session, so no connection is held between two calls.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, NamedTuple

from pydantic import TypeAdapter

from airflow_handoff.compat.versions import HAS_REGIONS

#: States in which a request is open.
PARKED_STATES = frozenset({"awaiting_input", "deferred"})
#: What Airflow calls tasks whose body is a program in another language.
_FOREIGN = frozenset({"@task.stub", "@task.runtime", "ExternalRuntimeOperator"})


class Region(NamedTuple):
    """The loop, or the expansion of a task, in which a task instance lives (Airflow 3.4).

    Airflow's routes take both members as their query.

    :param region_index: ``None`` where the map index says which instance of the region is meant.
    """

    region_id: str
    region_index: int | None = None

    @classmethod
    def of(cls, named: Mapping[str, Any]) -> Region | None:
        """Read the region out of a query, or out of Airflow's description of a task instance.

        :returns: ``None`` where none is named; Airflow before 3.4 knows none.
        :raises ValueError: for what Airflow would refuse.
        """
        if not HAS_REGIONS or named.get("region_id") is None:
            return None
        region_id = TypeAdapter(uuid.UUID).validate_python(named["region_id"])
        index = TypeAdapter(int | None).validate_python(named.get("region_index"))
        if index is not None and not abs(index) < 2**31:
            raise ValueError(f"no task instance has the region_index {index}")
        return cls(str(region_id), index)

    @property
    def query(self) -> dict[str, str]:
        """The query that names it."""
        return {name: str(value) for name, value in self._asdict().items() if value is not None}


#: Which iteration of a loop: by its number from 1 on, or by its region, as Airflow's own clients say it.
Iteration = int | Region
#: Names a task instance: Dag, run, task, map index and, in a loop, its iteration.
Coordinates = tuple[str, str, str, int, Iteration | None]


@dataclass(frozen=True)
class RequestRow:
    """What Airflow's ``hitl_detail`` says."""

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


@dataclass(frozen=True)
class RequestRecord:
    """A task instance, its request and its trigger as they lie in the database.

    :param ti_id: changes with every attempt.
    :param state: the task's state; ``None`` before it is scheduled.
    :param updated_at: when the task instance last changed: for a parked task, when it parked.
    :param next_kwargs: the resume kwargs as stored.
    :param scheduler_seen_at: last heartbeat of the scheduler that queued the task; ``None`` if it has ended.
    :param row: ``None`` where nothing was asked yet.
    :param operator: the name of its class, or of its decorator: ``@task.approval``.
    :param foreign: whether its body is a program in another language (``@task.stub``, ``@task.runtime``).
    :param dag_gone: whether Airflow no longer finds its Dag and keeps no version of it: it could not go on.
    :param iteration: of a loop, from 1 on; ``None`` outside of loops, and before Airflow 3.4.
    :param region: what names it to Airflow's routes.
    :param run_type: how its run came about: ``manual``, ``scheduled`` and so on.
    :param started_by: who has started the run, by name; ``None`` where nobody has.
    :param times_out_at: when Airflow wakes a parked task.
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
    foreign: bool = False
    dag_gone: bool = False
    iteration: int | None = None
    region: Region | None = None
    run_type: str | None = None
    started_by: str | None = None
    started_at: datetime | None = None
    operator: str | None = None
    times_out_at: datetime | None = None

    @property
    def coordinates(self) -> Coordinates:
        """What names its task instance, whatever its attempt."""
        return self.dag_id, self.run_id, self.task_id, self.map_index, self.iteration


@dataclass(frozen=True)
class RunRecord:
    """A Dag run."""

    dag_id: str
    run_id: str
    state: str
    logical_date: datetime | None
    start_date: datetime | None
    end_date: datetime | None


def raw_next_kwargs() -> Any:
    """Select the resume kwargs as stored: decoding them could run code or fail."""
    from sqlalchemy import JSON, literal_column

    return literal_column("task_instance.next_kwargs", JSON).label("next_kwargs")


def _map_index() -> Any:
    """Select the map index that people know: the column of Airflow 3.4 numbers iterations, too."""
    from airflow.models.taskinstance import TaskInstance as TI

    if not HAS_REGIONS:
        return TI.map_index
    return importlib.import_module("airflow.models.task_coordinates").public_map_index_expression(TI)


def _iteration() -> Any:
    """Select the iteration of a loop: what a mapped task is expanded to lies one region deeper."""
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import case, null, select

    if not HAS_REGIONS:
        return null()
    regional: Any = TI
    region = importlib.import_module("airflow.models.dynamic_region").DynamicRegion
    number = case((region.node_id == TI.task_id, region.parent_region_index), else_=regional.region_index)
    return select(number).where(region.id == regional.region_id).correlate(TI).scalar_subquery()


def _region_columns() -> tuple[Any, ...]:
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import null

    if not HAS_REGIONS:
        return null().label("region_id"), null().label("region_index")
    regional: Any = TI
    return regional.region_id, regional.region_index


def _region(found: Any) -> Region | None:
    """Read what :func:`_region_columns` has selected: all zeros stand for no region."""
    if found.region_id is None or not found.region_id.int:
        return None
    return Region(str(found.region_id), found.region_index)


def _is_at(map_index: int, iteration: Iteration | None) -> Any:
    """Match a task instance by its map index and iteration or, where Airflow would, by its region alone."""
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import and_, false

    if iteration is None:
        return _map_index() == map_index
    if not isinstance(iteration, Region):
        return and_(_map_index() == map_index, _iteration() == iteration)
    regional: Any = TI
    inside = regional.region_id == uuid.UUID(iteration.region_id)
    if iteration.region_index is None:
        return and_(inside, _map_index() == map_index)
    if map_index not in (-1, iteration.region_index):
        return false()
    return and_(inside, regional.region_index == iteration.region_index)


def request_columns() -> Any:
    """Select what a record is made of: task instance, request, and the scheduler that queued it."""
    from airflow.jobs.job import Job
    from airflow.models.dag import DagModel
    from airflow.models.dagrun import DagRun
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import and_, select

    stale = select(DagModel.is_stale).where(DagModel.dag_id == TI.dag_id).scalar_subquery()
    of_run = and_(DagRun.dag_id == TI.dag_id, DagRun.run_id == TI.run_id)
    query = select(
        TI.dag_id,
        TI.run_id,
        TI.task_id,
        _map_index().label("map_index"),
        _iteration().label("iteration"),
        *_region_columns(),
        TI.id,
        TI.try_number,
        TI.state,
        TI.updated_at,
        TI.queued_dttm,
        raw_next_kwargs(),
        TI.dag_version_id,
        TI.custom_operator_name,
        TI.trigger_timeout,
        HITLDetail.ti_id.label("row_id"),
        HITLDetail.subject,
        HITLDetail.body,
        HITLDetail.options,
        HITLDetail.multiple,
        HITLDetail.params,
        HITLDetail.assignees,
        HITLDetail.created_at,
        HITLDetail.responded_at,
        HITLDetail.responded_by,
        HITLDetail.chosen_options,
        HITLDetail.params_input,
        Job.latest_heartbeat.label("scheduler_seen_at"),
        stale.label("dag_is_stale"),
        DagRun.bundle_version,
        DagRun.run_type,
        DagRun.triggering_user_name.label("started_by"),
        DagRun.start_date.label("started_at"),
    ).outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    running = and_(Job.id == TI.queued_by_job_id, Job.state == "running")
    return query.outerjoin(Job, running).outerjoin(DagRun, of_run)


def as_record(found: Any) -> RequestRecord:
    """Read what :func:`request_columns` has selected."""
    row = None
    if found.row_id is not None:
        row = RequestRow(
            subject=found.subject,
            body=found.body,
            options=tuple(found.options or ()),
            multiple=bool(found.multiple),
            params=found.params or {},
            assignees=tuple(found.assignees or ()),
            created_at=found.created_at,
            responded_at=found.responded_at,
            responded_by=found.responded_by,
            chosen_options=tuple(found.chosen_options or ()),
            params_input=found.params_input or {},
        )
    return RequestRecord(
        dag_id=found.dag_id,
        run_id=found.run_id,
        task_id=found.task_id,
        map_index=found.map_index,
        ti_id=str(found.id),
        try_number=found.try_number,
        state=None if found.state is None else str(getattr(found.state, "value", found.state)),
        updated_at=found.updated_at,
        queued_at=found.queued_dttm,
        next_kwargs=found.next_kwargs,
        dag_version_id=None if found.dag_version_id is None else str(found.dag_version_id),
        row=row,
        scheduler_seen_at=found.scheduler_seen_at,
        foreign=found.custom_operator_name in _FOREIGN,
        # A run of a versioned bundle finds its Dag where it was.
        dag_gone=bool(found.dag_is_stale) and found.bundle_version is None,
        iteration=found.iteration,
        region=_region(found),
        run_type=found.run_type,
        started_by=found.started_by,
        started_at=found.started_at,
        operator=found.custom_operator_name,
        times_out_at=found.trigger_timeout,
    )


def read_request(
    dag_id: str, run_id: str, task_id: str, map_index: int, iteration: Iteration | None = None
) -> RequestRecord | None:
    """Read one task instance with its request; ``None`` where there is no such task instance.

    :param iteration: of a loop; the latest is read where it is left out.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    query = request_columns().where(
        TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id, _is_at(map_index, iteration)
    )
    with create_session(scoped=False) as session:
        # Ids grow with time.
        found = session.execute(query.order_by(TI.id.desc()).limit(1)).one_or_none()
        return None if found is None else as_record(found)


def read_requests(places: Sequence[Coordinates]) -> list[RequestRecord]:
    """Read the task instances at *places* with their requests, and with them all iterations of a loop."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import tuple_

    key = tuple_(TI.dag_id, TI.run_id, TI.task_id, _map_index())
    query = request_columns().where(key.in_([place[:4] for place in places]))
    with create_session(scoped=False) as session:
        return [as_record(found) for found in session.execute(query)] if places else []


def read_attempt(ti_id: str) -> RequestRecord | None:
    """Read the task instance whose attempt has this id, with its request."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    query = request_columns().where(TI.id == native(TI.id, ti_id))
    with create_session(scoped=False) as session:
        found = session.execute(query).one_or_none()
        return None if found is None else as_record(found)


def read_left_kwargs(record: RequestRecord) -> Any:
    """Read what the attempt before was parked with when it was cleared; ``None`` for one that had ended."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import JSON, select, type_coerce

    table = TI.__table__  # From version 3.4 on earlier attempts lie beside the latest.
    if not HAS_REGIONS:
        table = importlib.import_module("airflow.models.taskinstancehistory").TaskInstanceHistory.__table__
    names = [
        "dag_id",
        "run_id",
        "task_id",
        *(["region_id", "region_index"] if HAS_REGIONS else ["map_index"]),
    ]
    latest = TI.__table__
    own = select(*(latest.c[name] for name in names)).where(latest.c.id == native(TI.id, record.ti_id))
    with create_session(scoped=False) as session:
        place = session.execute(own).one_or_none()
        if place is None:
            return None
        query = select(type_coerce(table.c.next_kwargs, JSON))
        query = query.where(*(table.c[name] == value for name, value in zip(names, place, strict=True)))
        query = query.where(table.c.try_number < record.try_number)
        return session.scalar(query.order_by(table.c.try_number.desc()).limit(1))


def read_run_requests(dag_id: str, run_id: str, task_ids: Sequence[str] = ()) -> list[RequestRecord]:
    """Read every task instance of a run that has asked something, and those of *task_ids*."""
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import or_

    query = (
        request_columns()
        .where(TI.dag_id == dag_id, TI.run_id == run_id)
        .where(or_(HITLDetail.ti_id.is_not(None), TI.task_id.in_(task_ids)))
        .order_by(HITLDetail.created_at, TI.task_id, _map_index())
    )
    with create_session(scoped=False) as session:
        return [as_record(found) for found in session.execute(query)]


def read_kwargs(places: Sequence[Coordinates]) -> dict[Coordinates, Any]:
    """Read the stored resume kwargs of the task instances at *places*, and since when they are there."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select, tuple_

    key = (TI.dag_id, TI.run_id, TI.task_id, _map_index())
    query = select(*key, _iteration().label("iteration"), raw_next_kwargs(), TI.updated_at)
    query = query.where(tuple_(*key).in_([place[:4] for place in places]))
    with create_session(scoped=False) as session:
        rows = session.execute(query) if places else ()
        return {
            (row[0], row[1], row[2], row[3], row.iteration): (row.next_kwargs, row.updated_at) for row in rows
        }


def read_instances(dag_id: str, run_id: str) -> dict[str, tuple[int, int | None]]:
    """Read the map indexes and iterations of a run's task instances, by the ids of their attempts."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(TI.id, _map_index(), _iteration()).where(TI.dag_id == dag_id, TI.run_id == run_id)
    with create_session(scoped=False) as session:
        return {str(ti_id): (index, iteration) for ti_id, index, iteration in session.execute(query)}


def read_runs(run_id: str, dag_id: str | None = None) -> list[RunRecord]:
    """Read the runs with this id, of one Dag or of all."""
    from airflow.models.dagrun import DagRun
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(
        DagRun.dag_id, DagRun.run_id, DagRun.state, DagRun.logical_date, DagRun.start_date, DagRun.end_date
    ).where(DagRun.run_id == run_id)
    if dag_id is not None:
        query = query.where(DagRun.dag_id == dag_id)
    with create_session(scoped=False) as session:
        return [
            RunRecord(
                found.dag_id,
                found.run_id,
                str(getattr(found.state, "value", found.state)),
                found.logical_date,
                found.start_date,
                found.end_date,
            )
            for found in session.execute(query.order_by(DagRun.dag_id))
        ]


def read_conf(dag_id: str, run_id: str) -> Any:
    """Return with what configuration a run was started."""
    from airflow.models.dagrun import DagRun
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session(scoped=False) as session:
        return session.scalar(select(DagRun.conf).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id))


def read_run_version(dag_id: str, run_id: str) -> str | None:
    """Return the version of its Dag that a run's latest task ran with; ``None`` if none is recorded."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(TI.dag_version_id).where(TI.dag_id == dag_id, TI.run_id == run_id)
    query = query.where(TI.dag_version_id.is_not(None), TI.start_date.is_not(None))
    with create_session(scoped=False) as session:
        found = session.scalar(query.order_by(TI.start_date.desc()).limit(1))
        return None if found is None else str(found)


def read_xcoms(
    dag_id: str,
    run_id: str,
    key: str,
    task_ids: Sequence[str] | None = None,
    read: Callable[[Any], Any] | None = None,
) -> dict[Coordinates, Any]:
    """Read the XComs named *key* of a run's task instances, as stored: JSON, maybe in envelopes.

    :param task_ids: of these tasks only; ``None`` for all.
    :param read: is given what lies in the column; text there is read as JSON where it is left out.
    """
    from airflow.models.xcom import XComModel

    query = _xcoms(key).where(XComModel.dag_id == dag_id, XComModel.run_id == run_id)
    if task_ids is not None:
        query = query.where(XComModel.task_id.in_(task_ids))
    return _by_place(query, read or _decoded)


def read_xcoms_at(places: Sequence[Coordinates], key: str) -> dict[Coordinates, Any]:
    """Read the XComs named *key* of the task instances at *places*, as stored."""
    from airflow.models.xcom import XComModel
    from sqlalchemy import tuple_

    tasks = tuple_(XComModel.dag_id, XComModel.run_id, XComModel.task_id, _xcom_index())
    found = (
        _by_place(_xcoms(key).where(tasks.in_([place[:4] for place in places])), _decoded) if places else {}
    )
    return {place: found[place] for place in places if place in found}


def _by_place(xcoms: Any, read: Callable[[Any], Any]) -> dict[Coordinates, Any]:
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        return {
            (row.dag_id, row.run_id, row.task_id, row.map_index, row.iteration): read(row.value)
            for row in session.execute(xcoms)
        }


def _xcom_index() -> Any:
    from airflow.models.xcom import XComModel

    return _map_index() if HAS_REGIONS else XComModel.map_index


def _xcoms(key: str) -> Any:
    """Select the XComs named *key* with their coordinates, those of the latest iteration of a loop last."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.models.xcom import XComModel
    from sqlalchemy import select

    of_task = (XComModel.dag_id, XComModel.run_id, XComModel.task_id, _xcom_index().label("map_index"))
    query = select(*of_task, _iteration().label("iteration"), XComModel.value).where(XComModel.key == key)
    if not HAS_REGIONS:
        return query
    stored: Any = XComModel
    return query.select_from(XComModel).join(TI, TI.id == stored.task_instance_id).order_by(TI.id)


def _decoded(value: Any) -> Any:
    if isinstance(value, str):
        with contextlib.suppress(ValueError):
            return json.loads(value)
    return value


def xcom_size(dag_id: str, run_id: str, key: str, task_ids: Sequence[str]) -> int:
    """Return how large the XComs named *key* of these tasks are as stored, in characters; none is read."""
    from airflow.models.xcom import XComModel
    from airflow.utils.session import create_session
    from sqlalchemy import Text, cast, func, select

    query = select(func.sum(func.length(cast(XComModel.value, Text)))).where(
        XComModel.dag_id == dag_id,
        XComModel.run_id == run_id,
        XComModel.key == key,
        XComModel.task_id.in_(task_ids),
    )
    with create_session(scoped=False) as session:
        return int(session.scalar(query) or 0)


def read_dag(dag_id: str, dag_version_id: str | None = None) -> dict[str, dict[str, Any]]:
    """Return the serialized tasks of a Dag by id, at one version or the latest; never runs Dag code."""
    from airflow.models.serialized_dag import SerializedDagModel
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(SerializedDagModel).where(SerializedDagModel.dag_id == dag_id)
    if dag_version_id is not None:
        column = SerializedDagModel.dag_version_id
        query = query.where(column == native(column, dag_version_id))
    with create_session(scoped=False) as session:
        model = session.scalar(query.order_by(SerializedDagModel.created_at.desc()).limit(1))
        data = None if model is None else model.data
    tasks = ((data or {}).get("dag") or {}).get("tasks") or ()
    plain = [task.get("__var", task) for task in tasks if isinstance(task, dict)]
    return {task["task_id"]: task for task in plain if "task_id" in task}


def native(column: Any, value: str) -> Any:
    """Ids are text on Airflow 3.1 and UUIDs later."""
    with contextlib.suppress(NotImplementedError):
        if column.type.python_type is uuid.UUID:
            return uuid.UUID(value)
    return value


@dataclass(frozen=True)
class AuditLine:
    """One line of Airflow's audit log about an answer."""

    when: datetime
    event: str
    who: str | None
    dag_id: str | None
    run_id: str | None
    task_id: str | None
    map_index: int | None
    try_number: int | None
    extra: str | None = field(default=None, repr=False)
    iteration: int | None = None


def audit_line(event: str, record: RequestRecord, who: str, extra: str) -> Any:
    """Return a line for Airflow's audit log, to be added to a session."""
    from airflow.models.log import Log
    from airflow.models.taskinstance import TaskInstance as TI

    attempt = {"task_instance_id": native(TI.id, record.ti_id)} if HAS_REGIONS else {}
    return Log(
        event=event,
        owner=who,
        owner_display_name=who,
        extra=extra,
        dag_id=record.dag_id,
        task_id=record.task_id,
        run_id=record.run_id,
        map_index=record.map_index,
        try_number=record.try_number,
        **attempt,
    )


def write_audit(event: str, record: RequestRecord, who: str, extra: str) -> None:
    """Add a line to Airflow's audit log in a transaction of its own."""
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        session.add(audit_line(event, record, who, extra))


def write_audit_at(
    event: str,
    dag_id: str,
    run_id: str,
    task_id: str,
    map_index: int,
    who: str,
    extra: str,
    *,
    try_number: int | None,
) -> None:
    """Add a line about a task that may have no instance yet to Airflow's audit log."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session

    line = Log(
        event=event,
        owner=who,
        owner_display_name=who,
        extra=extra,
        dag_id=dag_id,
        task_id=task_id,
        run_id=run_id,
        map_index=map_index,
        try_number=try_number,
    )
    with create_session(scoped=False) as session:
        session.add(line)


def forget_audit(event: str, dag_id: str, run_id: str, task_id: str, map_index: int, part: str) -> None:
    """Take back the audit lines of *event* about a task whose extra has *part*."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import delete, func

    where = (Log.event == event, Log.dag_id == dag_id, Log.run_id == run_id, Log.task_id == task_id)
    mine = func.coalesce(Log.map_index, -1) == map_index
    with create_session(scoped=False) as session:
        session.execute(delete(Log).where(*where, mine, Log.extra.contains(part)))


def read_audited_dags(events: Sequence[str]) -> set[str]:
    """Return the ids of the Dags that audit lines of *events* are about."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = select(Log.dag_id).where(Log.event.in_(events), Log.dag_id.is_not(None)).distinct()
    with create_session(scoped=False) as session:
        return set(session.scalars(query))


def read_audit(
    events: Sequence[str],
    *,
    dag_ids: Sequence[str],
    own: tuple[str, Sequence[str]] | None = None,
    run_id: str | None = None,
    task_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    after_try: int | None = None,
    since: datetime | None = None,
    limit: int,
    offset: int = 0,
) -> list[AuditLine]:
    """Read audit lines of *events* about the Dags of *dag_ids*, oldest first.

    :param own: a user's name, and the ids of Dags about which only lines of that user are read.
    :param map_index: -1 for a task that is not mapped.
    :param iteration: of a loop; lines about all of them are read where it is left out.
    :param after_try: only lines of later attempts.
    """
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import and_, func, or_, select

    readable: Any = Log.dag_id.in_(dag_ids)
    if own is not None:
        readable = or_(readable, and_(Log.owner == own[0], Log.dag_id.in_(own[1])))
    number = _audited_iteration()
    query = select(Log, number.label("iteration")).where(Log.event.in_(events), readable)
    for column, value in ((Log.run_id, run_id), (Log.task_id, task_id), (number, iteration)):
        if value is not None:
            query = query.where(column == value)
    if map_index is not None:
        query = query.where(func.coalesce(Log.map_index, -1) == map_index)
    if after_try is not None:
        query = query.where(Log.try_number > after_try)
    if since is not None:
        query = query.where(Log.dttm >= since)
    query = query.order_by(Log.dttm, Log.id).limit(limit).offset(offset)
    with create_session(scoped=False) as session:
        return [
            AuditLine(
                line.dttm or datetime.now(timezone.utc),
                line.event,
                line.owner,
                line.dag_id,
                line.run_id,
                line.task_id,
                line.map_index,
                line.try_number,
                line.extra,
                found,
            )
            for line, found in session.execute(query.execution_options(include_all_attempts=True))
        ]


def _audited_iteration() -> Any:
    """Select the iteration of a loop that an audit line is about; the attempt it names may be over."""
    from airflow.models.log import Log
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import null, select

    if not HAS_REGIONS:
        return null()
    attempts: Any = Log
    return select(_iteration()).where(TI.id == attempts.task_instance_id).correlate(Log).scalar_subquery()
