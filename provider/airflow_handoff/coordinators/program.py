"""Run an attempt of a stub task as a program."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from typing import Any

from airflow_handoff._supervisor.task import TaskSupervisor
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.coordinators.attempt import Attempt
from airflow_handoff.coordinators.forwarder import AirflowForwarder
from airflow_handoff.coordinators.launch import PreparedLaunch, RunSettings, prepare_safely
from airflow_handoff.coordinators.run import Run, RunResult
from airflow_handoff.coordinators.signals import allow_warm_shutdown, stop_on_worker_signal
from airflow_handoff.coordinators.telemetry import RunTelemetry
from airflow_handoff.exceptions import LaunchError

#: Seconds that a program may keep running after it suspends its task, which could resume at any time.
SUSPENDED_OVERTIME_SECONDS = 2.0
#: Seconds to wait before fetching the task's execution timeout. Most programs finish sooner.
TIMEOUT_FETCH_DELAY_SECONDS = 1.0


@allow_warm_shutdown()
def run_program(
    settings: RunSettings, prepare: Callable[[], PreparedLaunch], workload: Workload
) -> tuple[int, str]:
    """
    Run a task's program, and return its exit code and the final task state.

    :param prepare: Determines what to launch. It is called while the watchdog process starts.
    :raises Exception: If the API server does not allow the task to start.
    """
    telemetry = RunTelemetry(settings.name, workload.ti)
    try:
        run = Run()
    except LaunchError as error:  # The worker cannot start a process. Report this in the task log.
        attempt = Attempt(workload, TaskSupervisor(workload, pid=os.getpid()), settings)
        attempt.start()
        exit_code = 1
        result = RunResult(report=None, body=None, failure=str(error))
    else:
        with run, stop_on_worker_signal(run.request_stop):
            prepared = prepare_safely(prepare)
            run.configure(settings, prepared)
            supervisor = TaskSupervisor(
                workload,
                pid=run.host.pid,
                schema_version=prepared.schema_version,
                kill_tree=run.stop_and_wait,
                set_deadline=run.set_deadline,
                use_xcom_backend=settings.use_xcom_backend,
                keep_alive=run.keep_alive,
            )
            attempt = Attempt(workload, supervisor, settings)
            try:
                program_result = _serve_program(run, attempt, telemetry)
            finally:
                supervisor.close_backends()
            result = run.fail_if_task_missing(program_result, workload.ti.task_id)
            exit_code = _choose_exit_code(run.host.exit_code, result) if result is program_result else 1
    state = attempt.finish(exit_code, result.report, result.failure)
    telemetry.record_exit(exit_code, state)
    return exit_code, state


def _serve_program(run: Run, attempt: Attempt, telemetry: RunTelemetry) -> RunResult:
    supervisor = attempt.supervisor

    def start_task() -> dict[str, Any]:
        failure = attempt.start()
        if failure is not None:
            run.stop(failure)
            run.stop_and_wait()
        run.start_program(telemetry.record_launch)  # Not earlier, because it may have to run as another user.
        return attempt.details

    def send_heartbeat() -> None:
        supervisor.send_heartbeat()
        run.call_at(time.monotonic() + max(supervisor.seconds_to_heartbeat, 0.1), send_heartbeat)

    def apply_timeout() -> None:
        """Fetch and apply the Dag's execution timeout once the program has run for a while."""
        started_at = run.connected_at or time.monotonic()
        fetch_time = started_at + TIMEOUT_FETCH_DELAY_SECONDS
        if time.monotonic() < fetch_time:
            run.call_at(fetch_time, apply_timeout)
        elif run.report_body is None:
            seconds = attempt.fetch_timeout()
            if seconds is not None:
                run.set_deadline(seconds, started_at + seconds)

    run.call_at(0, send_heartbeat)
    run.call_at(0, apply_timeout)
    forwarder = AirflowForwarder(supervisor, telemetry)
    return run.serve(forwarder, start_task, supervisor.overtime_seconds, SUSPENDED_OVERTIME_SECONDS)


def _choose_exit_code(process_exit_code: int | None, result: RunResult) -> int:
    if process_exit_code is not None:
        return process_exit_code
    return 0 if result.report else 1
