"""Do the work of the executor and the triggerer for the Dag runs of a test."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import pkgutil
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from unittest import mock

from airflow_handoff._airflow import testruns
from airflow_handoff._airflow.testruns import CallRefused, RunStuck, WaitingTask

if TYPE_CHECKING:
    from sqlalchemy.orm import Session

log = logging.getLogger(__name__)

#: The timeout for an inline trigger, in seconds.
TRIGGER_TIMEOUT_SECONDS = 60.0


def run_task(ti: Any, task: Any) -> BaseException | None:
    """Run a queued task instance with Airflow's task runner, and return its error."""
    from airflow.sdk.api.datamodels._generated import TaskInstance
    from airflow.sdk.execution_time.supervisor import run_task_in_process

    fields = {name: getattr(ti, name) for name in TaskInstance.model_fields if hasattr(ti, name)}
    if not task.get_needs_expansion():  # The column also numbers the iterations of a loop.
        fields["map_index"] = -1
    try:
        with _connect_worker(ti):
            return run_task_in_process(TaskInstance(**fields), task).error
    except Exception as error:
        if reason := getattr(error, "detail", None):  # The API server has denied the start.
            log.warning("Task %s did not start: %s", ti.task_id, reason)
            return CallRefused(str(reason))
        log.exception("The worker of task %s has exited.", ti.task_id)
        return error


@contextlib.contextmanager
def _connect_worker(ti: Any) -> Iterator[None]:
    from airflow.sdk.execution_time.supervisor import InProcessTestSupervisor

    from airflow_handoff._airflow.testserver import get_api_server

    client = get_api_server().connect_worker(ti.id)
    with mock.patch.object(InProcessTestSupervisor, "_api_client", return_value=client):
        yield


def run_trigger(ti: Any, session: Session) -> None:
    """Run the trigger of a deferred task until it fires, and resume the task.

    :raises RunStuck: If it does not fire in time.
    """
    from airflow.sdk.execution_time.supervisor import InProcessTestSupervisor

    row = testruns.read_trigger(ti, session)
    trigger = pkgutil.resolve_name(row.classpath)(**row.kwargs)
    name = f"The trigger {row.classpath} of {ti.task_id!r}"
    advice = f"Mock the task with instead={{{ti.task_id!r}: ...}}."

    async def run_with_timeout() -> Any:
        try:
            yield await asyncio.wait_for(anext(trigger.run(), None), TRIGGER_TIMEOUT_SECONDS)
        except TimeoutError:
            limit = f"{TRIGGER_TIMEOUT_SECONDS:.0f} seconds"
            raise RunStuck(f"{name} did not fire within {limit}. {advice}") from None

    supervisor: Any = InProcessTestSupervisor
    with _connect_worker(ti):
        event = supervisor.run_trigger_in_process(trigger=SimpleNamespace(run=run_with_timeout), ti=ti)
    if event is None:
        raise RunStuck(f"{name} ended without an event. {advice}")
    _submit_event(session.get(type(ti), ti.id), event.payload, session)


def time_out(waiting: WaitingTask) -> None:
    """Resume a task whose deadline has passed, as the scheduler (Airflow 3.3+) or the trigger does."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    from airflow_handoff._store.records import to_id_column_type

    with create_session(scoped=False) as session:
        ti: Any = session.get(TI, to_id_column_type(TI.id, waiting.ti_id))
        row = testruns.read_hitl_row(ti, session)
        if row.responded_at:  # With `--serve`, an answer can arrive at any time.
            return
        trigger = testruns.read_trigger(ti, session)
        defaults = trigger.kwargs.get("defaults") if trigger else row.defaults
        if defaults is None:
            error = "The response timeout expired without an answer."
            _submit_event(ti, {"error": error, "error_type": "timeout"}, session)
            return
        row.chosen_options = list(defaults)
        row.params_input = {name: _get_param_default(param) for name, param in (row.params or {}).items()}
        row.responded_at = datetime.now(UTC)
        row.responded_by = None
        _submit_answer(ti, row, session, timedout=True)


def deliver_stored_answer(ti: Any, session: Session) -> None:
    """Resume a deferred task whose request has an answer, as its trigger does."""
    trigger = testruns.read_trigger(ti, session)
    if trigger and trigger.classpath in testruns.HUMAN_TRIGGERS:
        row = testruns.read_hitl_row(ti, session)
        if row.responded_at:
            _submit_answer(ti, row, session, timedout=False)


def _get_param_default(param: object) -> object:
    if isinstance(param, Mapping) and "value" in param:
        return param["value"]
    return param


def _submit_answer(ti: Any, row: Any, session: Session, *, timedout: bool) -> None:
    answer = {name: getattr(row, name) for name in ("chosen_options", "params_input", "responded_at")}
    _submit_event(ti, {**answer, "responded_by_user": row.responded_by, "timedout": timedout}, session)


def _submit_event(ti: Any, payload: Any, session: Session) -> None:
    from airflow.models.trigger import handle_event_submit
    from airflow.triggers.base import TriggerEvent

    event = TriggerEvent(payload)  # type: ignore[no-untyped-call]
    handle_event_submit(event, task_instance=ti, session=session)
    session.commit()
