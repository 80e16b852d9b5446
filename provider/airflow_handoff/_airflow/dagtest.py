"""Run a Dag in this process on a database of its own, with the waits in the caller's hands.

Built on ``DAG.test`` of each version: its scheduling decisions, its in-process supervisor and API, the real
task runner. What ``DAG.test`` lacks is put in: 3.1 and 3.2 fail a task that waits for a person and make the
API anew for each task, 3.3 waits for ever. So the API is made and started once, and before each round of the
loop the caller is asked what becomes of the waiting tasks.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import importlib
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.inprocess import in_process_api, write_dag
from airflow_handoff._store.records import read_instances, read_xcoms
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow.sdk import DAG

log = logging.getLogger(__name__)

#: Classes of triggers that wait for a person; all others are run in line.
HUMAN_TRIGGERS = (
    "airflow_handoff.triggers.hitl.HITLTrigger",
    "airflow.providers.standard.triggers.hitl.HITLTrigger",
)
PARKED = "awaiting_input" if HAS_AWAITING_INPUT else "deferred"
#: Seconds for which a trigger that waits for something else than a person may run.
TRIGGER_LIMIT = 60.0


class RunStuck(HandoffError):
    """No task of the run can go on and nothing is waited for."""


@dataclass(frozen=True)
class Waiting:
    """A task instance that waits for a person.

    :param iteration: of a loop, from 1 on.
    :param row: the request as Airflow's row has it: subject, body, options, defaults, multiple, params,
        assigned_users.
    :param next_kwargs: what the task was parked with, as stored.
    :param deadline: when the wait ends by itself; ``None`` means never.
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
    """What becomes of a waiting task.

    :param chosen_options: ``None`` where nobody answers: then the time is up.
    :param respondent: ``{"id": ..., "name": ...}``.
    """

    chosen_options: Sequence[str] | None
    params_input: Mapping[str, Any] = field(default_factory=dict)
    respondent: Mapping[str, str] | None = None


@dataclass
class TaskEnd:
    """How one task instance ended."""

    task_id: str
    map_index: int
    iteration: int | None
    state: str | None
    try_number: int
    error: BaseException | None = None


@dataclass
class RunEnd:
    """How a run ended.

    :param tasks: sorted, the latest iteration of a loop last.
    """

    dag_id: str
    run_id: str
    state: str
    tasks: list[TaskEnd]


#: Says what becomes of the tasks that wait: the one to go on with and how, or ``None`` to look again.
Decide = Callable[[list[Waiting]], "tuple[Waiting, Response] | None"]
#: Moves the clock to a time that nothing happens before.
MoveTo = Callable[[datetime], None]


def run_dag(
    dag: DAG,
    *,
    conf: Mapping[str, Any] | None,
    decide: Decide,
    move_to: MoveTo,
    now: Callable[[], datetime],
    instead: Mapping[str, Any] | None = None,
    started_by: str | None = None,
) -> RunEnd:
    """Run *dag* once, to its end.

    :param decide: is asked whenever nothing can go on without a person.
    :param move_to: is called where only time has to pass, before a retry say.
    :param now: the time by the caller's clock.
    :param instead: tasks that are not run, with the value that each has instead.
    :param started_by: the name of who starts the run; Airflow's own for such runs where left out.
    :raises RunStuck: if nothing can go on any more.
    :raises LookupError: if *instead* names no task, or a mapped one.
    """
    _check_instead(dag, instead or {})
    write_dag(dag)
    loop = _Loop(decide, move_to, now, instead or {}, started_by)
    with loop.installed():
        run = dag.test(run_conf=dict(conf) if conf is not None else None)
    return RunEnd(
        dag_id=dag.dag_id,
        run_id=run.run_id,
        state=str(getattr(run.state, "value", run.state)),
        tasks=loop.ends(run),
    )


def _check_instead(dag: DAG, instead: Mapping[str, Any]) -> None:
    for name in instead:
        if name not in dag.task_dict:
            known = ", ".join(sorted(dag.task_dict))
            raise LookupError(f"{name!r} is no task of {dag.dag_id!r}: these are {known}.")
        if dag.task_dict[name].is_mapped:
            raise LookupError(f"{name!r} is mapped: only tasks that are not can be given a value instead.")


@dataclass
class _Loop:
    """The parts of ``DAG.test`` that are put in its place for one run."""

    decide: Decide
    move_to: MoveTo
    now: Callable[[], datetime]
    instead: Mapping[str, Any] = field(default_factory=dict)
    started_by: str | None = None
    errors: dict[str, BaseException] = field(default_factory=dict)

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        from airflow.models.dagrun import DagRun
        from airflow.sdk.definitions import dag as definitions
        from airflow.sdk.execution_time import supervisor

        update_state, run_task = DagRun.update_state, definitions._run_task
        made = supervisor.in_process_api_server

        def update(run: Any, *arguments: Any, **named: Any) -> Any:
            return self._update(functools.partial(update_state, run), run, arguments, named)

        def run_one(*, ti: Any, task: Any, run_triggerer: bool = False) -> Any:
            if task.task_id in self.instead:
                value = self.instead[task.task_id]
                task = copy.copy(task)
                task.execute = lambda context: value
            result = run_task(ti=ti, task=task, run_triggerer=False)
            if result is not None and result.error is not None:
                self.errors[str(ti.id)] = result.error
            return result

        anything: tuple[Any, Any, Any] = (DagRun, definitions, supervisor)
        run_class, dag_module, supervisor_module = anything
        run_class.update_state, dag_module._run_task = update, run_one
        supervisor_module.in_process_api_server = in_process_api
        try:
            yield
        finally:
            run_class.update_state, dag_module._run_task = update_state, run_task
            supervisor_module.in_process_api_server = made

    def _update(self, update: Callable[..., Any], run: Any, arguments: Any, named: Any) -> Any:
        """Let Airflow look at the run until a task can go on or the run has ended."""
        session = named["session"]
        run.triggering_user_name = self.started_by or run.triggering_user_name
        before: Any = None
        while True:
            result = update(*arguments, **named)
            session.commit()
            session.expire_all()
            tasks = run.get_task_instances(session=session)
            states = {(ti.task_id, str(ti.id)): str(ti.state) for ti in tasks}
            if result[0] or "scheduled" in states.values() or str(run.state) not in ("running", "queued"):
                return result
            if states != before:  # trigger rules work through the Dag one level at a time
                before = states
                continue
            if not self._go_on(tasks, session):
                waiting = ", ".join(f"{name[0]}: {state}" for name, state in sorted(states.items()))
                raise RunStuck(f"No task of {run.dag_id!r} can go on: {waiting}.")
            before = None

    def _go_on(self, tasks: list[Any], session: Any) -> bool:
        """Give one waiting task what it waits for.

        :returns: whether anything is worth another look.
        """
        parked = [ti for ti in tasks if str(ti.state) == "awaiting_input" or str(ti.state) == "deferred"]
        for ti in parked:
            if str(ti.state) == "deferred" and _trigger_class(ti, session) not in HUMAN_TRIGGERS:
                _run_trigger(ti, session)
                return True
        if parked:
            places = read_instances(parked[0].dag_id, parked[0].run_id)
            # Tasks that could go on at the same time have parked in no particular order.
            parked.sort(key=lambda ti: (ti.task_id, places[str(ti.id)]))
            chosen = self.decide([_waiting(ti, places[str(ti.id)], session) for ti in parked])
            if chosen is not None:
                ti = next(one for one in parked if str(one.id) == chosen[0].ti_id)
                _respond(ti, chosen[1], self.now(), session)
            return True
        due = [when for ti in tasks if (when := _due(ti, session)) is not None]
        if due:
            self.move_to(min(due))
        return bool(due)

    def ends(self, run: Any) -> list[TaskEnd]:
        from airflow.utils.session import create_session

        with create_session(scoped=False) as session:
            places = read_instances(run.dag_id, run.run_id)
            ends = [
                TaskEnd(
                    ti.task_id,
                    *places[str(ti.id)],
                    None if ti.state is None else str(getattr(ti.state, "value", ti.state)),
                    ti.try_number,
                    self.errors.get(str(ti.id)),
                )
                for ti in run.get_task_instances(session=session)
            ]
            return sorted(ends, key=lambda end: (end.task_id, end.map_index, end.iteration or 0))


def _due(ti: Any, session: Any) -> datetime | None:
    """Return when a task that waits for a time may go on."""
    if str(ti.state) == "up_for_retry":
        at: datetime = ti.next_retry_datetime()
        return at
    if str(ti.state) == "up_for_reschedule":
        from airflow.models.taskreschedule import TaskReschedule
        from sqlalchemy import select

        query = select(TaskReschedule.reschedule_date).where(TaskReschedule.ti_id == ti.id)
        return session.scalar(query.order_by(TaskReschedule.reschedule_date.desc()))  # type: ignore[no-any-return]
    return None


def _row_of(ti: Any, session: Any) -> Any:
    from airflow.models.hitl import HITLDetail

    row = session.get(HITLDetail, ti.id)
    if row is None:
        raise RunStuck(f"{ti.task_id!r} waits for a person, but has asked nothing.")
    return row


def _trigger_class(ti: Any, session: Any) -> str | None:
    from airflow.models.trigger import Trigger

    trigger = session.get(Trigger, ti.trigger_id)
    return None if trigger is None else trigger.classpath


def _waiting(ti: Any, place: tuple[int, int | None], session: Any) -> Waiting:
    row = _row_of(ti, session)
    names = ("subject", "body", "options", "defaults", "multiple", "params", "responded_at", "created_at")
    return Waiting(
        ti_id=str(ti.id),
        task_id=ti.task_id,
        map_index=place[0],
        iteration=place[1],
        try_number=ti.try_number,
        row={
            **{name: getattr(row, name) for name in names},
            "assigned_users": list(row.assignees or ()),
            "chosen_options": row.chosen_options,
            "params_input": row.params_input,
            "responded_by": row.responded_by,
        },
        next_kwargs=ti.next_kwargs,
        deadline=ti.trigger_timeout if HAS_AWAITING_INPUT else _trigger_deadline(ti, session),
    )


def _trigger_deadline(ti: Any, session: Any) -> datetime | None:
    from airflow.models.trigger import Trigger

    kwargs = session.get(Trigger, ti.trigger_id).kwargs
    at: datetime | None = kwargs.get("timeout_datetime")
    return at


def _respond(ti: Any, response: Response, now: datetime, session: Any) -> None:
    """Write the response and resume the task, as the api-server does; or let its time be up.

    The timeout is what the scheduler's sweep (3.3) and the trigger (before) do.
    """
    row = _row_of(ti, session)
    timedout = response.chosen_options is None
    chosen = row.defaults if timedout else list(response.chosen_options or ())
    if chosen is None:
        error = "The response timeout has passed and nobody has answered."
        return _submit(ti, {"error": error, "error_type": "timeout"}, session)
    values = {name: _default(value) for name, value in (row.params or {}).items()} if timedout else {}
    row.chosen_options = list(chosen)
    row.params_input = values or dict(response.params_input)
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
    return _submit(ti, payload, session)


def _default(field_: Any) -> Any:
    return field_["value"] if isinstance(field_, Mapping) and "value" in field_ else field_


def _submit(ti: Any, payload: dict[str, Any], session: Any) -> None:
    from airflow.models.trigger import handle_event_submit
    from airflow.triggers.base import TriggerEvent

    event = TriggerEvent(payload)  # type: ignore[no-untyped-call]
    handle_event_submit(event, task_instance=ti, session=session)
    session.commit()


def _run_trigger(ti: Any, session: Any) -> None:
    """Run a trigger that waits for something else than a person, as ``DAG.test`` does, for a limited time."""
    import asyncio

    from airflow.models.trigger import Trigger
    from airflow.sdk.definitions.dag import _run_inline_trigger

    stored = session.get(Trigger, ti.trigger_id)
    name, task_id = stored.classpath, ti.task_id
    module, _, class_name = name.rpartition(".")
    trigger = getattr(importlib.import_module(module), class_name)(**stored.kwargs)

    class Limited:
        async def run(self) -> Any:
            events = trigger.run()
            try:
                yield await asyncio.wait_for(anext(events), TRIGGER_LIMIT)
            except asyncio.TimeoutError:
                raise RunStuck(
                    f"The trigger {name} of {task_id!r} fired not once in {TRIGGER_LIMIT:.0f} s."
                ) from None
            except StopAsyncIteration:
                return

    event = _run_inline_trigger(Limited(), SimpleNamespace(id=ti.id))  # type: ignore[no-untyped-call]
    session.expire_all()
    if event is None:
        raise RunStuck(f"The trigger {name} of {task_id!r} ended without an event.")
    _submit(ti, event.payload, session)


def look_again(one: Waiting) -> Response | None:
    """Return the response that somebody else has written to the row meanwhile, an api-server say.

    :returns: ``None`` where there is none yet, or where the api-server has resumed the task itself.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import native

    with create_session(scoped=False) as session:
        task = session.get(TI, native(TI.id, one.ti_id))
        row = session.get(HITLDetail, native(HITLDetail.ti_id, one.ti_id))
        if task is None or row is None or str(task.state) != PARKED or row.responded_at is None:
            return None
        return Response(list(row.chosen_options or ()), row.params_input or {}, row.responded_by)


def still_parked(one: Waiting) -> bool:
    """Say whether a task still waits."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import native

    with create_session(scoped=False) as session:
        task = session.get(TI, native(TI.id, one.ti_id))
        return task is not None and str(task.state) == PARKED


def read_xcom(run: RunEnd, task_id: str, key: str, map_index: int, iteration: int | None = None) -> Any:
    """Return one XCom of a run, its serialization undone; ``None`` where there is none.

    :param iteration: of a loop; the latest where it is left out.
    """
    from airflow.sdk.execution_time.xcom import XCom

    def read(value: Any) -> Any:
        return XCom.deserialize_value(SimpleNamespace(value=value))

    found = [
        value
        for place, value in read_xcoms(run.dag_id, run.run_id, key, [task_id], read).items()
        if place[3] == map_index and iteration in (None, place[4])
    ]
    return found[-1] if found else None
