"""Run a Dag in this process and let the caller answer its requests.

This builds on ``DAG.test``, which fails a task that waits for human input on Airflow 3.1 and 3.2, and hangs
on 3.3. The loop is patched to consult the caller when only waiting tasks remain. It also shares one execution
API instance, because 3.1 and 3.2 would create one per task.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import importlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from unittest import mock

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._airflow.inprocess import get_in_process_api, use_private_file_store, write_dag
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.files import File, unpack_content

if TYPE_CHECKING:
    from airflow.sdk import DAG
    from sqlalchemy.orm import Session


#: Triggers that wait for human input. All other triggers run inline.
HUMAN_TRIGGERS = (
    "airflow_handoff.triggers.hitl.HITLTrigger",
    "airflow.providers.standard.triggers.hitl.HITLTrigger",
)
SUSPENDED_STATE = "awaiting_input" if HAS_AWAITING_INPUT else "deferred"
#: The timeout for an inline trigger, in seconds.
TRIGGER_TIMEOUT_SECONDS = 60.0


class RunStuck(HandoffError):
    """The Dag run cannot make progress."""


@dataclass(frozen=True)
class WaitingTask:
    """A task instance that is waiting for human input.

    :param iteration: The loop iteration, starting at 1.
    :param row: The columns of its ``hitl_detail`` row.
    :param next_kwargs: Its stored resume kwargs.
    :param deadline: The time when it resumes without an answer, if any.
    """

    ti_id: str
    task_id: str
    map_index: int
    iteration: int | None
    try_number: int
    row: Mapping[str, Any]
    next_kwargs: Any
    deadline: datetime | None


@dataclass(frozen=True)
class Response:
    """An answer or timeout for a waiting task.

    :param chosen_options: The selected options, or ``None`` for a timeout.
    :param respondent: ``{"id": ..., "name": ...}``.
    """

    chosen_options: Sequence[str] | None
    params_input: Mapping[str, Any] = field(default_factory=dict)
    respondent: Mapping[str, str] | None = None


@dataclass
class TaskEnd:
    """The final state of a task instance."""

    task_id: str
    map_index: int
    iteration: int | None
    state: str | None
    try_number: int
    error: BaseException | None = None


@dataclass
class RunEnd:
    """The final state of a Dag run.

    :param tasks: Sorted by task ID, map index and iteration.
    """

    dag_id: str
    run_id: str
    state: str
    tasks: list[TaskEnd]


#: Returns the waiting task to resume and its response, or ``None`` to poll again.
ResponseChooser = Callable[[list[WaitingTask]], "tuple[WaitingTask, Response] | None"]
#: Advances the clock to the next event.
ClockMover = Callable[[datetime], None]


def run_dag(
    dag: DAG,
    *,
    conf: Mapping[str, Any] | None,
    choose_response: ResponseChooser,
    advance_clock: ClockMover,
    now: Callable[[], datetime],
    mocked_results: Mapping[str, Any] | None = None,
    started_by: str | None = None,
) -> RunEnd:
    """Run *dag* to completion.

    :param choose_response: Called when the run is blocked on human input.
    :param advance_clock: Called when the run is waiting for a time, such as a retry delay.
    :param now: Returns the time on the caller's clock.
    :param mocked_results: Return values by task ID, for tasks to mock.
    :param started_by: The name of the triggering user. Defaults to Airflow's value for test runs.
    :raises RunStuck: If the run cannot make progress.
    :raises LookupError: If *mocked_results* contains an unknown or mapped task.
    """
    _validate_mocked_tasks(dag, mocked_results or {})
    use_private_file_store()  # A test may have changed the setting.
    write_dag(dag)
    loop = _PatchedLoop(choose_response, advance_clock, now, mocked_results or {}, started_by)
    run_conf = None if conf is None else dict(conf)
    with loop.apply_patches():
        run = dag.test(run_conf=run_conf)
    tasks = loop.read_final_states(run)
    if not tasks and dag.tasks:
        raise RunStuck(f"Dag {dag.dag_id!r} ran no task, because today is outside its start and end dates.")
    return RunEnd(
        dag_id=dag.dag_id,
        run_id=run.run_id,
        state=str(getattr(run.state, "value", run.state)),
        tasks=tasks,
    )


def _validate_mocked_tasks(dag: DAG, mocked_results: Mapping[str, Any]) -> None:
    for task_id in mocked_results:
        if task_id not in dag.task_dict:
            task_ids = ", ".join(sorted(dag.task_dict))
            raise LookupError(
                f"Task {task_id!r} was not found in {dag.dag_id!r}. Available tasks: {task_ids}."
            )
        if dag.task_dict[task_id].is_mapped:
            raise LookupError(f"Task {task_id!r} is mapped, so it cannot be mocked with `instead`.")


@dataclass
class _PatchedLoop:
    """The patches that are applied to ``DAG.test`` for one run."""

    choose_response: ResponseChooser
    advance_clock: ClockMover
    now: Callable[[], datetime]
    mocked_results: Mapping[str, Any] = field(default_factory=dict)
    started_by: str | None = None
    errors: dict[str, BaseException] = field(default_factory=dict)

    @contextlib.contextmanager
    def apply_patches(self) -> Iterator[None]:
        from airflow.models.dagrun import DagRun
        from airflow.sdk.definitions import dag as definitions
        from airflow.sdk.execution_time import supervisor

        update_state = DagRun.update_state
        run_task = definitions._run_task

        def update_run_state(run: Any, *args: Any, **kwargs: Any) -> Any:
            return self._update_until_ready(functools.partial(update_state, run), run, args, kwargs)

        def run_or_mock_task(*, ti: Any, task: Any, run_triggerer: bool = False) -> Any:
            if task.task_id in self.mocked_results:
                value = self.mocked_results[task.task_id]
                task = copy.copy(task)
                task.execute = lambda context: value
            result = run_task(ti=ti, task=task, run_triggerer=False)
            if result is not None and result.error is not None:
                self.errors[str(ti.id)] = result.error
            return result

        with (
            mock.patch.object(DagRun, "update_state", update_run_state),
            mock.patch.object(definitions, "_run_task", run_or_mock_task),
            mock.patch.object(supervisor, "in_process_api_server", get_in_process_api),
            # The in-process API server has no plugin, and a test has no newer run.
            mock.patch.object(plugin_calls, "fetch_superseding_run", return_value={"run_id": None}),
        ):
            yield

    def _update_until_ready(self, update_state: Callable[..., Any], run: Any, args: Any, kwargs: Any) -> Any:
        """Update the run's state until a task is ready or the run has finished."""
        session = kwargs["session"]
        run.triggering_user_name = self.started_by or run.triggering_user_name
        previous_states: Any = None
        while True:
            result = update_state(*args, **kwargs)
            session.commit()
            session.expire_all()
            tasks = run.get_task_instances(session=session)
            states = {(ti.task_id, str(ti.id)): str(ti.state) for ti in tasks}
            schedulable_tasks = result[0]
            is_finished = str(run.state) not in ("running", "queued")
            if schedulable_tasks or "scheduled" in states.values() or is_finished:
                return result
            if states != previous_states:  # trigger rules work through the Dag one level at a time
                previous_states = states
                continue
            if not self._unblock_one_task(tasks, session):
                summary = ", ".join(f"{task_id}: {state}" for (task_id, _), state in sorted(states.items()))
                raise RunStuck(f"Dag {run.dag_id!r} cannot make progress. Task states: {summary}.")
            previous_states = None

    def _unblock_one_task(self, tasks: list[Any], session: Session) -> bool:
        """Unblock one waiting task, and return whether the run might now make progress."""
        suspended_tis = [ti for ti in tasks if str(ti.state) in ("awaiting_input", "deferred")]
        for ti in suspended_tis:
            if str(ti.state) == "deferred" and _read_trigger_classpath(ti, session) not in HUMAN_TRIGGERS:
                _run_trigger(ti, session)
                return True
        if suspended_tis:
            from airflow_handoff._store.records import read_instance_indexes

            positions = read_instance_indexes(suspended_tis[0].dag_id, suspended_tis[0].run_id)
            # Parallel tasks are suspended in arbitrary order, so sort them for reproducible tests.
            suspended_tis.sort(key=lambda ti: (ti.task_id, positions[str(ti.id)]))
            waiting_tasks = [_build_waiting_task(ti, positions[str(ti.id)], session) for ti in suspended_tis]
            choice = self.choose_response(waiting_tasks)
            if choice is not None:
                waiting_task, response = choice
                chosen_ti = next(ti for ti in suspended_tis if str(ti.id) == waiting_task.ti_id)
                _apply_response(chosen_ti, response, self.now(), session)
            return True
        due_times = [_read_next_due_time(ti, session) for ti in tasks]
        next_time = min((due_time for due_time in due_times if due_time is not None), default=None)
        if next_time is None:
            return False
        self.advance_clock(next_time)
        return True

    def read_final_states(self, run: Any) -> list[TaskEnd]:
        from airflow.utils.session import create_session

        from airflow_handoff._store.records import read_instance_indexes

        with create_session(scoped=False) as session:
            positions = read_instance_indexes(run.dag_id, run.run_id)
            final_states = []
            for ti in run.get_task_instances(session=session):
                map_index, iteration = positions[str(ti.id)]
                state = None
                if ti.state is not None:
                    state = str(getattr(ti.state, "value", ti.state))
                error = self.errors.get(str(ti.id))
                final_states.append(TaskEnd(ti.task_id, map_index, iteration, state, ti.try_number, error))
            return sorted(final_states, key=lambda task: (task.task_id, task.map_index, task.iteration or 0))


def _read_next_due_time(ti: Any, session: Any) -> datetime | None:
    """Return the time of a task's next retry or reschedule."""
    if str(ti.state) == "up_for_retry":
        retry_time: datetime = ti.next_retry_datetime()
        return retry_time
    if str(ti.state) == "up_for_reschedule":
        from airflow.models.taskreschedule import TaskReschedule
        from sqlalchemy import select

        query = select(TaskReschedule.reschedule_date).where(TaskReschedule.ti_id == ti.id)
        return session.scalar(query.order_by(TaskReschedule.reschedule_date.desc()))  # type: ignore[no-any-return]
    return None


def _read_hitl_row(ti: Any, session: Session) -> Any:
    from airflow.models.hitl import HITLDetail

    row = session.get(HITLDetail, ti.id)
    if row is None:
        raise RunStuck(f"Task {ti.task_id!r} is waiting for input but has not created a request.")
    return row


def _read_trigger_classpath(ti: Any, session: Session) -> str | None:
    from airflow.models.trigger import Trigger

    trigger = session.get(Trigger, ti.trigger_id)
    return None if trigger is None else trigger.classpath


def _build_waiting_task(ti: Any, position: tuple[int, int | None], session: Session) -> WaitingTask:
    row = _read_hitl_row(ti, session)
    names = ("subject", "body", "options", "defaults", "multiple", "params", "responded_at", "created_at")
    map_index, iteration = position
    return WaitingTask(
        ti_id=str(ti.id),
        task_id=ti.task_id,
        map_index=map_index,
        iteration=iteration,
        try_number=ti.try_number,
        row={
            **{name: getattr(row, name) for name in names},
            "assigned_users": list(row.assignees or ()),
            "chosen_options": row.chosen_options,
            "params_input": row.params_input,
            "responded_by": row.responded_by,
        },
        next_kwargs=ti.next_kwargs,
        deadline=_read_deadline(ti, session),
    )


def _read_deadline(ti: Any, session: Any) -> datetime | None:
    from airflow.models.trigger import Trigger

    if HAS_AWAITING_INPUT:
        task_deadline: datetime | None = ti.trigger_timeout
        return task_deadline
    trigger_kwargs = session.get(Trigger, ti.trigger_id).kwargs
    trigger_deadline: datetime | None = trigger_kwargs.get("timeout_datetime")
    return trigger_deadline


def _apply_response(ti: Any, response: Response, now: datetime, session: Session) -> None:
    """Store a response and resume the task, as the API server does.

    For a timeout, this simulates the scheduler (Airflow 3.3 and later) or the trigger.
    """
    row = _read_hitl_row(ti, session)
    timedout = response.chosen_options is None
    chosen_options = row.defaults if timedout else list(response.chosen_options or ())
    if chosen_options is None:
        error = "The response timeout expired without an answer."
        return _submit_event(ti, {"error": error, "error_type": "timeout"}, session)
    default_values = {}
    if timedout and row.params:
        default_values = {name: _get_param_default(param) for name, param in row.params.items()}
    row.chosen_options = list(chosen_options)
    row.params_input = default_values or dict(response.params_input)
    row.responded_at = now
    row.responded_by = None if response.respondent is None else dict(response.respondent)
    session.add(row)
    payload = {
        "chosen_options": row.chosen_options,
        "params_input": row.params_input,
        "responded_at": row.responded_at,
        "responded_by_user": row.responded_by,
        "timedout": timedout,
    }
    return _submit_event(ti, payload, session)


def _get_param_default(param: object) -> object:
    if isinstance(param, Mapping) and "value" in param:
        return param["value"]
    return param


def _submit_event(ti: Any, payload: dict[str, Any], session: Session) -> None:
    from airflow.models.trigger import handle_event_submit
    from airflow.triggers.base import TriggerEvent

    event = TriggerEvent(payload)  # type: ignore[no-untyped-call]
    handle_event_submit(event, task_instance=ti, session=session)
    session.commit()


def _run_trigger(ti: Any, session: Any) -> None:
    """Run a non-HITL trigger inline, as ``DAG.test`` does, but with a timeout."""
    import asyncio

    from airflow.models.trigger import Trigger
    from airflow.sdk.definitions.dag import _run_inline_trigger

    trigger_row = session.get(Trigger, ti.trigger_id)
    classpath = trigger_row.classpath
    task_id = ti.task_id
    module, _, class_name = classpath.rpartition(".")
    trigger = getattr(importlib.import_module(module), class_name)(**trigger_row.kwargs)

    class TimeLimitedTrigger:
        async def run(self) -> Any:
            events = trigger.run()
            try:
                yield await asyncio.wait_for(anext(events), TRIGGER_TIMEOUT_SECONDS)
            except TimeoutError:
                raise RunStuck(
                    f"The trigger {classpath} of {task_id!r} did not fire "
                    f"within {TRIGGER_TIMEOUT_SECONDS:.0f} seconds."
                ) from None
            except StopAsyncIteration:
                return

    event = _run_inline_trigger(TimeLimitedTrigger(), SimpleNamespace(id=ti.id))  # type: ignore[no-untyped-call]
    session.expire_all()
    if event is None:
        raise RunStuck(f"The trigger {classpath} of {task_id!r} ended without an event.")
    _submit_event(ti, event.payload, session)


def read_stored_response(waiting: WaitingTask) -> Response | None:
    """Return a response that the API server has stored.

    :returns: ``None`` if there is no response yet, or if the API server has already resumed the task.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import to_id_column_type

    with create_session(scoped=False) as session:
        task = session.get(TI, to_id_column_type(TI.id, waiting.ti_id))
        row = session.get(HITLDetail, to_id_column_type(HITLDetail.ti_id, waiting.ti_id))
        is_suspended = task is not None and str(task.state) == SUSPENDED_STATE
        if not is_suspended or row is None or row.responded_at is None:
            return None
        return Response(list(row.chosen_options or ()), row.params_input or {}, row.responded_by)


def is_waiting(waiting: WaitingTask) -> bool:
    """Return whether a task is still waiting."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import to_id_column_type

    with create_session(scoped=False) as session:
        task = session.get(TI, to_id_column_type(TI.id, waiting.ti_id))
        return task is not None and str(task.state) == SUSPENDED_STATE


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
