"""One attempt of a stub task, between Airflow and whoever does its work: a program, or a method."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

from airflow_handoff.compat.coordinator import BadRequest, TaskSupervisor
from airflow_handoff.compat.limits import ask_limit
from airflow_handoff.coordinators.launch import Prepared, RunSettings, prepare_safely
from airflow_handoff.coordinators.run import Run
from airflow_handoff.coordinators.telemetry import ProgramRun
from airflow_handoff.exceptions import HandoffError, LaunchError

if TYPE_CHECKING:
    from airflow_handoff.wire.requests import Terminal

#: Seconds for which a program may go on that has parked its task: the next one could already be on its way.
PARKED_OVERTIME = 2.0
#: Seconds after which Airflow is asked how long the task may take: most programs have ended by then.
ASK_LIMIT_AFTER = 1.0
_INFO, _WARNING = 20, 30


def run_program(
    settings: RunSettings, prepare: Callable[[], Prepared], task: Mapping[str, Any]
) -> tuple[int, str]:
    """Run the program of a task to its end; return its exit code and the final state of the task.

    :param prepare: finds what to launch; called while the guard process boots.
    :param task: Airflow's keyword arguments of ``execute_task``.
    :raises Exception: where the API server refuses the start.
    """
    seen = ProgramRun(settings.name, task["what"])
    try:
        run = Run()
    except LaunchError as error:  # this worker has no process left: the task log says so
        supervisor = TaskSupervisor(task, pid=os.getpid())
        supervisor.begin()
        code: int = 1
        failure: str | None = str(error)
    else:
        with run, _heeding_signals(run):
            prepared = prepare_safely(prepare)
            run.launch(settings, prepared, seen.launching)
            supervisor = TaskSupervisor(
                task,
                pid=run.host.pid,
                schema_version=prepared.schema_version,
                kill=run.end,
                limit=run.limit_to,
            )
            code, failure = _serve(run, supervisor, seen, task)
    state = supervisor.conclude(code, failure)
    seen.ended(code, state)
    return code, state


def _serve(
    run: Run, supervisor: TaskSupervisor, seen: ProgramRun, task: Mapping[str, Any]
) -> tuple[int, str | None]:
    from airflow_handoff.coordinators.supervisor import AirflowSupervisor
    from airflow_handoff.wire.requests import RetryTask

    def beat() -> None:
        supervisor.heartbeat()
        run.at(time.monotonic() + max(supervisor.seconds_to_heartbeat, 0.1), beat)

    unheeded: list[str] | None = None

    def heed_limit() -> None:
        """Ask for the limit that the Dag sets, once the program has run for a while."""
        nonlocal unheeded
        due = (run.started or time.monotonic()) + ASK_LIMIT_AFTER
        if time.monotonic() < due:
            run.at(due, heed_limit)
        elif run.reported is None:
            try:
                seconds, unheeded = ask_limit(task["client"], task["what"])
            except Exception as error:
                reason = str(error) or type(error).__name__
                supervisor.emit(_WARNING, f"An execution_timeout in the Dag does not hold: {reason}", {})
            else:
                if seconds is not None:
                    run.limit_to(seconds, due - ASK_LIMIT_AFTER + seconds)

    run.at(0, beat)
    run.at(0, heed_limit)
    ended = run.serve(
        AirflowSupervisor(supervisor, seen), supervisor.begin, supervisor.overtime, PARKED_OVERTIME
    )
    failed = ended.report is None or ended.report.state in ("failed", "up_for_retry")
    if unheeded is None and failed and not supervisor.is_gone:
        with contextlib.suppress(Exception):
            unheeded = ask_limit(task["client"], task["what"])[1]
    if getattr(ended.report, "task_outlets", None):  # the program has made their events itself
        unheeded = [name for name in unheeded or () if name != "outlets"]
    if unheeded:
        text = (
            f"The Dag gives this task what Airflow heeds in a Python task only: {', '.join(unheeded)}. "
            "`@task.runtime` runs the same program in one."
        )
        supervisor.emit(_WARNING, text, {})
    if isinstance(ended.report, RetryTask) and ended.report.retry_reason:
        supervisor.emit(_INFO, f"To be tried again: {ended.report.retry_reason}", {})
    code = run.host.exit_code
    return (0 if ended.report else 1) if code is None else code, ended.failure


@contextlib.contextmanager
def _heeding_signals(run: Run) -> Iterator[None]:
    """End the program where the worker is told to end."""
    if threading.current_thread() is not threading.main_thread():
        yield  # Python delivers signals to the main thread only
        return

    def heed(number: int, frame: Any) -> None:
        run.kill(f"The worker was told to stop ({signal.Signals(number).name}) while the task ran.")

    before = {number: signal.signal(number, heed) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


# -- without a program


class RequestFailed(HandoffError):
    """A request that Airflow refused.

    :param reply: the error as a program would get it.
    """

    def __init__(self, reply: Mapping[str, Any]) -> None:
        super().__init__(f"Airflow refused the request: {reply.get('detail') or reply}")
        self.reply = reply


class RunningTask:
    """One attempt of a task, as the method sees it that does its work.

    :param details: the startup details: ``ti``, ``ti_context``, ``dag_rel_path`` and more.
    """

    def __init__(self, supervisor: TaskSupervisor, details: Mapping[str, Any]) -> None:
        self._supervisor = supervisor
        self.details = details

    @property
    def should_retry(self) -> bool:
        """Whether a failed attempt would be followed by another."""
        return self._supervisor.should_retry

    def ask(self, type_name: str, **fields: Any) -> dict[str, Any] | None:
        """Send one of the wire's requests and return the body of the reply.

        :raises RequestFailed: where Airflow does not fulfil it.
        """
        try:
            model = self._supervisor.parse({"type": type_name, **fields})
        except BadRequest as bad:
            raise RequestFailed({"detail": bad.reason}) from bad
        body, error = self._supervisor.answer(model, 0, None)
        if error is not None:
            raise RequestFailed(error)
        return body

    def log(self, text: str, level: int = _INFO, **fields: Any) -> None:
        """Write a line to the task log."""
        self._supervisor.emit(level, text, fields)

    def heartbeat(self) -> bool:
        """Keep the task alive; call it every few seconds.

        :returns: False where Airflow wants the task gone: stop the work and return.
        """
        if not self._supervisor.is_gone:
            self._supervisor.heartbeat()
        return not self._supervisor.is_gone


def run_method(work: Callable[[RunningTask], Terminal], task: Mapping[str, Any]) -> tuple[int, str]:
    """Have a method do the work of a task; return an exit code and the final state of the task.

    :param work: returns how the task ended; an exception fails it, or retries it where a retry is left.
    :param task: Airflow's keyword arguments of ``execute_task``.
    """
    from airflow_handoff.wire.ending import normalize_terminal

    supervisor = TaskSupervisor(task, pid=os.getpid())
    running = RunningTask(supervisor, supervisor.begin())
    failure = None
    if not supervisor.is_gone:  # cleared while it was queued
        try:
            report = work(running)
            _, body, note = normalize_terminal(report, report.to_body(), should_retry=supervisor.should_retry)
            if note:
                supervisor.emit(_WARNING, note, {})
            if not supervisor.is_gone:
                running.ask(body.pop("type"), **body)
        except Exception as error:
            at = datetime.now(tz=timezone.utc).isoformat()
            who = type(getattr(work, "__self__", work)).__name__
            failure = f"{who} failed at {at}: {type(error).__name__}: {error}"
    code = 1 if failure or supervisor.is_gone else 0
    return code, supervisor.conclude(code, failure)
