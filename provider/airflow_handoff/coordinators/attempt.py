"""Run one attempt of a stub task, using either a program or a coordinator method."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timezone
from typing import Any

from airflow_handoff._airflow.supervisor.limits import (
    MAPPED_ARGUMENTS,
    TEMPLATED_ARGUMENTS,
    fetch_timeout_and_ignored_options,
)
from airflow_handoff._airflow.supervisor.native import is_native_dag_file
from airflow_handoff._airflow.supervisor.task import BadRequest, TaskSupervisor
from airflow_handoff.compat.versions import HAS_WARM_SHUTDOWN
from airflow_handoff.coordinators.launch import PreparedLaunch, RunSettings, prepare_safely
from airflow_handoff.coordinators.run import Run
from airflow_handoff.coordinators.supervisor import AirflowSupervisor
from airflow_handoff.coordinators.telemetry import RunTelemetry
from airflow_handoff.exceptions import HandoffError, LaunchError
from airflow_handoff.wire.ending import normalize_terminal
from airflow_handoff.wire.requests import RetryTask, Terminal

#: Seconds that a program may keep running after it suspends its task, which could resume at any time.
SUSPENDED_OVERTIME_SECONDS = 2.0
#: Seconds to wait before fetching the task's execution timeout. Most programs finish sooner.
TIMEOUT_FETCH_DELAY_SECONDS = 1.0
_INFO = 20
_WARNING = 30
_MAPPED_STUB_MESSAGE = (
    "Airflow does not pass the arguments of expand() or partial() to a @task.stub. Use @task.runtime "
    "instead. If the program selects its input by map index, set takes_arguments to false on its coordinator."
)
_TEMPLATED_STUB_MESSAGE = (
    "Airflow does not render the templates in the arguments of a @task.stub ({}). To render them, use "
    "@task.runtime. If the braces are meant for the program, return the string from an upstream task."
)
_IGNORED_OPTIONS_MESSAGE = (
    "Airflow applies these options to Python tasks only: {}. "
    "Use `@task.runtime` to run the same program from a Python task."
)
#: The start of a Jinja expression. It does not match a Go template such as ``{{ .Name }}``.
_JINJA_PATTERN = re.compile(r"\{\{-?\s*[A-Za-z_]")


@contextlib.contextmanager
def _allow_warm_shutdown() -> Iterator[None]:
    """Keep running after SIGTERM and report the outcome, on Airflow versions where a Python task does."""
    # Unlike SIG_IGN, a handler is not inherited by child processes.
    signals = [signal.SIGTERM] if HAS_WARM_SHUTDOWN else []
    with _handle_signals(signals, lambda number: None):
        yield


@_allow_warm_shutdown()
def run_program(
    settings: RunSettings, prepare: Callable[[], PreparedLaunch], task: Mapping[str, Any]
) -> tuple[int, str]:
    """
    Run a task's program, and return its exit code and the final task state.

    :param prepare: Determines what to launch. It is called while the watchdog process starts.
    :param task: The keyword arguments that Airflow passed to ``execute_task``.
    :raises Exception: If the API server does not allow the task to start.
    """
    telemetry = RunTelemetry(settings.name, task["what"])
    try:
        run = Run()
    except LaunchError as error:  # The worker cannot start a process. Report this in the task log.
        supervisor = TaskSupervisor(task, pid=os.getpid())
        supervisor.start_task()
        exit_code: int = 1
        failure: str | None = str(error)
    else:
        with run, _terminate_on_worker_signal(run):
            prepared = prepare_safely(prepare)
            run.launch(settings, prepared, telemetry.record_launch)
            supervisor = TaskSupervisor(
                task,
                pid=run.host.pid,
                schema_version=prepared.schema_version,
                kill_tree=run.stop_and_wait,
                set_deadline=run.set_deadline,
                use_xcom_backend=settings.use_xcom_backend,
                keep_alive=run.keep_alive,
            )
            try:
                exit_code, failure = _serve_program(run, supervisor, telemetry, task, settings)
            finally:
                supervisor.close_xcom_backend()
    state = supervisor.finish_task(exit_code, failure)
    telemetry.record_exit(exit_code, state)
    return exit_code, state


def _serve_program(
    run: Run,
    supervisor: TaskSupervisor,
    telemetry: RunTelemetry,
    task: Mapping[str, Any],
    settings: RunSettings,
) -> tuple[int, str | None]:
    def send_heartbeat() -> None:
        supervisor.send_heartbeat()
        run.call_at(time.monotonic() + max(supervisor.seconds_to_heartbeat, 0.1), send_heartbeat)

    ignored_options: list[str] | None = None

    def apply_timeout() -> None:
        """Fetch and apply the Dag's execution timeout once the program has run for a while."""
        nonlocal ignored_options
        fetch_time = (run.connected_at or time.monotonic()) + TIMEOUT_FETCH_DELAY_SECONDS
        if time.monotonic() < fetch_time:
            run.call_at(fetch_time, apply_timeout)
        elif run.report_body is None:
            try:
                seconds, ignored_options = fetch_timeout_and_ignored_options(task["client"], task["what"])
            except Exception as error:
                reason = str(error) or type(error).__name__
                supervisor.log_message(
                    _WARNING, f"Cannot enforce an execution_timeout set in the Dag: {reason}", {}
                )
            else:
                if seconds is not None:
                    run.set_deadline(seconds, fetch_time - TIMEOUT_FETCH_DELAY_SECONDS + seconds)

    run.call_at(0, send_heartbeat)
    run.call_at(0, apply_timeout)
    result = run.serve(
        AirflowSupervisor(supervisor, telemetry),
        lambda: _start_task(run, supervisor, task, settings),
        supervisor.overtime_seconds,
        SUSPENDED_OVERTIME_SECONDS,
    )
    original_report = result.report
    result = run.fail_if_task_missing(result, task["what"].task_id)
    _warn_about_ignored_options(supervisor, task, result.report, ignored_options)
    if isinstance(result.report, RetryTask) and result.report.retry_reason:
        supervisor.log_message(_INFO, f"The task will be retried: {result.report.retry_reason}", {})
    if result.report is not original_report:  # The program does not implement the task.
        return 1, result.failure
    return _choose_exit_code(run.host.exit_code, result.report), result.failure


def _choose_exit_code(process_exit_code: int | None, report: Terminal | None) -> int:
    if process_exit_code is not None:
        return process_exit_code
    return 0 if report else 1


def _start_task(
    run: Run, supervisor: TaskSupervisor, task: Mapping[str, Any], settings: RunSettings
) -> dict[str, Any]:
    """Start the task and return its startup details, or fail it if the program would get wrong input."""
    details = supervisor.start_task()
    try:
        supervisor.clear_xcoms(details)
    except Exception as error:
        run.stop(f"Cannot clear the XComs of the previous attempt: {error}")
        run.stop_and_wait()
        return details
    if supervisor.is_terminated or is_native_dag_file(task["dag_rel_path"]):
        return details
    failure = None
    if settings.strict_options:
        failure = _find_option_error(task)
    if failure is None and not settings.ignores_arguments:
        failure = _find_argument_error(supervisor, task, details, strict=settings.strict_options)
    if failure is not None:
        run.stop(failure)
        run.stop_and_wait()
    return details


def _fetch_ignored_options(task: Mapping[str, Any]) -> list[str]:
    _timeout, ignored_options = fetch_timeout_and_ignored_options(task["client"], task["what"])
    return ignored_options


def _find_option_error(task: Mapping[str, Any]) -> str | None:
    try:
        ignored_options = _fetch_ignored_options(task)
    except Exception as error:
        return f"The coordinator has strict_options set, but cannot read the options of this task: {error}"
    # A program can emit the events of its outlets itself, and arguments have their own check.
    ignored_options = [
        name for name in ignored_options if name not in ("outlets", MAPPED_ARGUMENTS, TEMPLATED_ARGUMENTS)
    ]
    if not ignored_options:
        return None
    return _IGNORED_OPTIONS_MESSAGE.format(", ".join(ignored_options))


def _find_argument_error(
    supervisor: TaskSupervisor, task: Mapping[str, Any], details: Mapping[str, Any], *, strict: bool
) -> str | None:
    if templated_names := _list_templated_arguments(details):
        message = _TEMPLATED_STUB_MESSAGE.format(", ".join(templated_names))
        if strict:
            return message
        supervisor.log_message(_WARNING, message, {})  # The program may fill in the template itself.
    if _has_mapped_arguments(supervisor, task):
        if supervisor.supports_arguments:
            return _MAPPED_STUB_MESSAGE
        supervisor.log_message(_WARNING, _MAPPED_STUB_MESSAGE, {})  # This program cannot depend on arguments.
    return None


def _list_templated_arguments(details: Mapping[str, Any]) -> list[str]:
    ti_context = details.get("ti_context") or {}
    names = []
    for binding in ti_context.get("arg_bindings") or ():
        if binding.get("from_default"):  # Airflow never renders defaults.
            continue
        if _JINJA_PATTERN.search(str(binding.get("value"))):
            names.append(binding["name"])
    return names


def _has_mapped_arguments(supervisor: TaskSupervisor, task: Mapping[str, Any]) -> bool:
    if task["what"].map_index in (None, -1):
        return False
    try:
        return MAPPED_ARGUMENTS in _fetch_ignored_options(task)
    except Exception as error:  # It could also be a stub without arguments in a mapped task group.
        supervisor.log_message(
            _WARNING, f"Cannot check the arguments of this task ({error}). {_MAPPED_STUB_MESSAGE}", {}
        )
        return False


def _warn_about_ignored_options(
    supervisor: TaskSupervisor,
    task: Mapping[str, Any],
    report: Terminal | None,
    ignored_options: list[str] | None,
) -> None:
    """Log the task options that have no effect on a stub, fetching them if the task finished early."""
    if ignored_options is None and not supervisor.is_terminated:
        with contextlib.suppress(Exception):
            ignored_options = _fetch_ignored_options(task)
    # These are reported at startup.
    ignored_options = [
        name for name in ignored_options or () if name not in (MAPPED_ARGUMENTS, TEMPLATED_ARGUMENTS)
    ]
    if getattr(report, "task_outlets", None):  # The program emitted the asset events itself.
        ignored_options = [name for name in ignored_options if name != "outlets"]
    if ignored_options:
        supervisor.log_message(_WARNING, _IGNORED_OPTIONS_MESSAGE.format(", ".join(ignored_options)), {})


def _terminate_on_worker_signal(run: Run) -> contextlib.AbstractContextManager[None]:
    """Terminate the program if the worker receives SIGINT, or SIGTERM without a warm shutdown."""
    signals = [signal.SIGINT]
    if not HAS_WARM_SHUTDOWN:
        signals.append(signal.SIGTERM)
    return _handle_signals(
        signals,
        lambda number: run.request_stop(f"The worker received {number.name} while the task was running."),
    )


@contextlib.contextmanager
def _handle_signals(
    signals: Sequence[signal.Signals], handle: Callable[[signal.Signals], None]
) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield  # Python delivers signals to the main thread only
        return

    def call_handler(number: int, _frame: object) -> None:
        handle(signal.Signals(number))

    previous_handlers = {number: signal.signal(number, call_handler) for number in signals}
    try:
        yield
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


# -- without a program


class RequestFailed(HandoffError):
    """
    Raised when Airflow returns an error for a request.

    :param reply: The error, as a program would receive it.
    """

    def __init__(self, reply: Mapping[str, Any]) -> None:
        super().__init__(f"The request to Airflow failed: {reply.get('detail') or reply}")
        self.reply = reply


class RunningTask:
    """
    The task attempt that is passed to ``DirectCoordinator.run_task``.

    :param details: The startup details, including ``ti``, ``ti_context`` and ``dag_rel_path``.
    """

    def __init__(self, supervisor: TaskSupervisor, details: Mapping[str, Any]) -> None:
        self._supervisor = supervisor
        self.details = details

    @property
    def should_retry(self) -> bool:
        """Whether Airflow would retry the task if this attempt failed."""
        return self._supervisor.should_retry

    def ask(self, type_name: str, **fields: Any) -> dict[str, Any] | None:
        """
        Send a wire protocol request and return the reply body.

        :raises RequestFailed: If Airflow returns an error.
        """
        try:
            model = self._supervisor.parse_request({"type": type_name, **fields})
        except BadRequest as bad_request:
            raise RequestFailed({"detail": bad_request.reason}) from bad_request
        body, error = self._supervisor.answer_request(model, request_id=0, carrier=None)
        if error is not None:
            raise RequestFailed(error)
        return body

    def log(self, text: str, level: int = _INFO, **fields: Any) -> None:
        """Write a line to the task log."""
        self._supervisor.log_message(level, text, fields)

    def heartbeat(self) -> bool:
        """
        Send a heartbeat if one is due. Call this every few seconds.

        :returns: False if Airflow has terminated the task, in which case the caller must stop and return.
        """
        return self._supervisor.keep_task_alive()


@_allow_warm_shutdown()
def run_method(
    run_task: Callable[[RunningTask], Terminal], task: Mapping[str, Any], *, use_xcom_backend: bool
) -> tuple[int, str]:
    """
    Run a task by calling a method, and return an exit code and the final task state.

    :param run_task: Returns a terminal message. An exception fails the task, or retries it if retries remain.
    :param task: The keyword arguments that Airflow passed to ``execute_task``.
    """
    supervisor = TaskSupervisor(task, pid=os.getpid(), use_xcom_backend=use_xcom_backend)
    running_task = RunningTask(supervisor, supervisor.start_task())
    failure = None
    if not supervisor.is_terminated:  # cleared while it was queued
        try:
            report = run_task(running_task)
            _, body, note = normalize_terminal(report, report.to_body(), should_retry=supervisor.should_retry)
            if note:
                supervisor.log_message(_WARNING, note, {})
            if not supervisor.is_terminated:
                running_task.ask(body.pop("type"), **body)
        except Exception as error:
            failed_at = datetime.now(tz=timezone.utc).isoformat()
            coordinator_name = type(getattr(run_task, "__self__", run_task)).__name__
            failure = f"{coordinator_name} failed at {failed_at}: {type(error).__name__}: {error}"
        finally:
            supervisor.close_xcom_backend()
    exit_code = 1 if failure or supervisor.is_terminated else 0
    return exit_code, supervisor.finish_task(exit_code, failure)
