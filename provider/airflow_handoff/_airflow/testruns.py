"""Read what the Dag runs of a test have stored."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.files import File, unpack_content

if TYPE_CHECKING:
    from sqlalchemy.orm import Session

#: Triggers that wait for human input. All other triggers run inline.
HUMAN_TRIGGERS = (
    "airflow_handoff.triggers.hitl.HITLTrigger",
    "airflow.providers.standard.triggers.hitl.HITLTrigger",
)
_ROW_COLUMNS = ("subject", "body", "options", "params", "assignees", "created_at")


class RunStuck(HandoffError):
    """The Dag run cannot make progress."""


class CallRefused(HandoffError):
    """The API server did not start a run, clear a task, ask again or let a task start."""


class RunKey(NamedTuple):
    """Identifies a Dag run."""

    dag_id: str
    run_id: str

    @classmethod
    def from_row(cls, row: Any) -> RunKey:
        """Return the key of a Dag run, or of the run of a task instance."""
        return cls(row.dag_id, row.run_id)

    @property
    def path(self) -> str:
        """Its path in Handoff's REST API."""
        return f"/handoff/v1/dags/{quote(self.dag_id)}/runs/{quote(self.run_id)}"


@dataclass(frozen=True)
class WaitingTask:
    """A task instance that is waiting for human input.

    :param iteration: The loop iteration, starting at 1.
    :param row: The question's columns of its ``hitl_detail`` row.
    :param next_kwargs: Its stored resume kwargs.
    :param deadline: The time when it resumes without an answer, if any.
    """

    run: RunKey
    ti_id: str
    task_id: str
    map_index: int
    iteration: int | None
    try_number: int
    row: Mapping[str, Any]
    next_kwargs: Any
    deadline: datetime | None


@dataclass
class TaskEnd:
    """The state in which a task instance was left."""

    task_id: str
    map_index: int
    iteration: int | None
    state: str | None
    try_number: int
    error: BaseException | None = None


@dataclass
class RunEnd:
    """The state in which a Dag run was left.

    :param tasks: Sorted by task ID, map index and iteration.
    """

    dag_id: str
    run_id: str
    state: str
    tasks: list[TaskEnd]


def read_run(key: RunKey, session: Session) -> Any:
    """Return the row of a Dag run."""
    from airflow.models.dagrun import DagRun
    from sqlalchemy import select

    return session.scalars(select(DagRun).filter_by(dag_id=key.dag_id, run_id=key.run_id)).one()


def read_end(key: RunKey, errors: Mapping[str, BaseException]) -> RunEnd:
    """Return the current states of a run, with the *errors* of its attempts, by their ID."""
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import read_instance_indexes

    positions = read_instance_indexes(*key)
    with create_session(scoped=False) as session:
        run = read_run(key, session)
        tasks = []
        for ti in run.get_task_instances(session=session):
            map_index, iteration = positions[str(ti.id)]
            state = None if ti.state is None else str(ti.state)
            error = errors.get(str(ti.id))
            tasks.append(TaskEnd(ti.task_id, map_index, iteration, state, ti.try_number, error))
        tasks.sort(key=lambda task: (task.task_id, task.map_index, task.iteration or 0))
        return RunEnd(key.dag_id, key.run_id, str(run.state), tasks)


def read_trigger(ti: Any, session: Session) -> Any:
    """Return the trigger of a deferred task, or ``None``."""
    from airflow.models.trigger import Trigger

    return session.get(Trigger, ti.trigger_id) if ti.state == "deferred" else None


def read_hitl_row(ti: Any, session: Session) -> Any:
    """Return the request of a waiting task."""
    from airflow.models.hitl import HITLDetail

    row = session.get(HITLDetail, ti.id)
    if row is None:
        raise RunStuck(f"Task {ti.task_id!r} is waiting for input but has not created a request.")
    return row


def read_waiting_tasks(instances: list[Any], session: Session) -> list[WaitingTask]:
    """Return the task instances that wait for human input, in a reproducible order."""
    from airflow_handoff._store.records import read_instance_indexes

    positions: dict[str, tuple[int, int | None]] = {}
    tasks = []
    for ti in instances:
        trigger = read_trigger(ti, session)
        if ti.state != "awaiting_input" and not (trigger and trigger.classpath in HUMAN_TRIGGERS):
            continue
        if str(ti.id) not in positions:
            positions.update(read_instance_indexes(ti.dag_id, ti.run_id))
        map_index, iteration = positions[str(ti.id)]
        row = read_hitl_row(ti, session)
        task = WaitingTask(
            run=RunKey.from_row(ti),
            ti_id=str(ti.id),
            task_id=ti.task_id,
            map_index=map_index,
            iteration=iteration,
            try_number=ti.try_number,
            row={name: getattr(row, name) for name in _ROW_COLUMNS},
            next_kwargs=ti.next_kwargs,
            deadline=trigger.kwargs.get("timeout_datetime") if trigger else ti.trigger_timeout,
        )
        tasks.append(task)
    return sorted(tasks, key=lambda task: (task.task_id, task.map_index, task.iteration or 0))


def read_request_file(waiting: WaitingTask, file: File) -> bytes | None:
    """Return a file of a waiting task's request."""
    from airflow_handoff._store import file_contents, objects, records

    record = records.read_attempt(waiting.ti_id)
    if not record:
        return None
    stored_copy = file_contents.read_from_xcom(record, file.sha256)
    if stored_copy.stored_object is not None:
        return objects.read_object(objects.ObjectKey(record.dag_id, record.run_id, file.sha256), file.size)
    return unpack_content(stored_copy.data, file.sha256)


def read_xcom(run: RunEnd, task_id: str, key: str, map_index: int, iteration: int | None = None) -> Any:
    """Return a deserialized XCom value, or ``None`` if it does not exist.

    :param iteration: The loop iteration. Defaults to the latest.
    """
    from airflow.sdk.execution_time.xcom import XCom

    from airflow_handoff._store.xcoms import read_run_xcoms

    def deserialize_value(value: Any) -> Any:
        return XCom.deserialize_value(SimpleNamespace(value=value))

    xcoms = read_run_xcoms(run.dag_id, run.run_id, key, [task_id], deserialize_value)
    latest_value = None
    for position, value in xcoms.items():
        xcom_map_index, xcom_iteration = position[3:5]
        if xcom_map_index == map_index and iteration in (None, xcom_iteration):
            latest_value = value
    return latest_value
