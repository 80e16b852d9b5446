"""Run an attempt of a stub task by calling a method of its coordinator."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable
from datetime import UTC, datetime

from airflow_handoff._supervisor.task import TaskSupervisor
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.coordinators.attempt import Attempt
from airflow_handoff.coordinators.launch import RunSettings
from airflow_handoff.coordinators.running_task import Deadline, RunningTask
from airflow_handoff.coordinators.signals import allow_warm_shutdown
from airflow_handoff.wire.ending import normalize_terminal
from airflow_handoff.wire.requests import Terminal


@allow_warm_shutdown()
def run_method(
    settings: RunSettings, run_task: Callable[[RunningTask], Terminal], workload: Workload
) -> tuple[int, str]:
    """
    Run a task by calling a method, and return an exit code and the final task state.

    :param run_task: Returns a terminal message. An exception fails the task, or retries it if retries remain.
    """
    deadline = Deadline()
    supervisor = TaskSupervisor(
        workload,
        pid=os.getpid(),
        set_deadline=deadline.shorten,
        use_xcom_backend=settings.use_xcom_backend,
        keep_alive=lambda: supervisor.keep_task_alive() and not deadline.has_passed,
    )
    attempt = Attempt(workload, supervisor, settings)
    report = None
    try:
        failure = attempt.start()
        if failure is None and not supervisor.is_terminated:  # It can be cleared while it is queued.
            timeout_seconds = attempt.fetch_timeout()
            if timeout_seconds is not None:
                deadline.shorten(timeout_seconds, time.monotonic() + timeout_seconds)
            report, failure = _call_method(settings.name, run_task, attempt, deadline)
    finally:
        supervisor.close_backends()
    exit_code = 1 if report is None else 0
    return exit_code, attempt.finish(exit_code, report, failure)


def _call_method(
    name: str, run_task: Callable[[RunningTask], Terminal], attempt: Attempt, deadline: Deadline
) -> tuple[Terminal | None, str | None]:
    """Return the terminal message that Airflow accepted, or else an error message."""
    supervisor = attempt.supervisor
    task = RunningTask(supervisor, attempt.details, deadline)
    try:
        report = run_task(task)
        if supervisor.is_terminated:
            return None, None
        if report.state == "removed":  # Airflow would run the downstream tasks.
            return None, f"{name} does not implement this task."
        report, body, note = normalize_terminal(report, report.to_body(), should_retry=task.should_retry)
        task.ask(body.pop("type"), **body)
    except Exception as error:
        if deadline.has_passed:
            return None, f"The task exceeded its execution_timeout of {deadline.timeout_seconds:g} s."
        failed_at = datetime.now(tz=UTC).isoformat()
        return None, f"{name} failed at {failed_at}: {type(error).__name__}: {error}"
    if note:
        supervisor.log_message(logging.WARNING, note, {})
    return report, None
