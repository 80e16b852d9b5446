"""
The run loop that starts, serves and terminates the program of a non-Python task.

It is shared by coordinators (``program.py``), Python tasks (``operators/runtime.py``) and the conformance
suite, which runs without Airflow.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, Protocol

import msgspec

from airflow_handoff._process import Host, Phase
from airflow_handoff._process.host import MAX_DRAIN_SECONDS
from airflow_handoff.coordinators.launch import PreparedLaunch, RunSettings, describe_missing_task
from airflow_handoff.wire.ending import describe_exit
from airflow_handoff.wire.frames import UnencodableFrame
from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.requests import Terminal
from airflow_handoff.wire.session import RequestReceived, RequestRefused, SupervisorSession
from airflow_handoff.wire.states import Violation
from airflow_handoff.wire.values import Request

Stream = Literal["logs", "stdout", "stderr"]
Channel = Literal["comm"] | Stream
ErrorBody = Mapping[str, Any]

#: Seconds that a program may keep running after it reports its outcome or closes its channel.
OVERTIME_SECONDS = 20.0
#: The maximum time between SIGTERM and SIGKILL in a Python task, which Airflow kills after 5 seconds.
PYTHON_TASK_GRACE_SECONDS = 3.0
_SUSPENDING_TYPES = frozenset({"DeferTask", "AwaitInputTask", "RescheduleTask"})
_TIMEOUT_ERROR = {
    "type": "ErrorResponse",
    "error": "GENERIC_ERROR",
    "detail": {"message": "the task has timed out"},
}


class ProgramHandler(Protocol):
    """Handles a program's requests and logs. All methods are called on the thread of the run."""

    def handle_connect(self) -> None:
        """Handle both channels becoming connected."""

    def observe_data(self, channel: Channel, data: bytes) -> None:
        """Observe raw data before it is parsed. Empty data signals EOF."""

    def parse_request(self, body: Any) -> Request:
        """
        Parse a request.

        :raises InvalidMessage: If the request is invalid. The error is sent to the program.
        """

    def answer_request(self, request: RequestReceived) -> tuple[Mapping[str, Any] | None, ErrorBody | None]:
        """Handle a request and return a reply body or an error. This must not raise."""

    def observe_invalid_input(self, event: RequestRefused | Violation) -> None:
        """Observe an invalid request or a protocol violation, which the run loop handles."""

    def send_frame(self, host: Host, frame: bytes | bytearray) -> None:
        """Send a frame to the program."""

    def write_records(self, stream: Stream, records: Sequence[LogRecord]) -> None:
        """Store the program's log records or output."""

    def log_message(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        """Log a message from the run loop."""


class RunResult(msgspec.Struct, frozen=True):
    """
    The result of running a program.

    :param report: The accepted terminal message, if any.
    :param body: The message as a dictionary, including fields from later schemas.
    :param failure: The error message if there is no terminal message.
    """

    report: Terminal | None
    body: dict[str, Any] | None
    failure: str | None


class _Termination(msgspec.Struct):
    """
    The state of a program that is being terminated.

    :param reason: The first failure message, which applies unless the task has reported an outcome.
    :param kill_time: The monotonic time of SIGKILL.
    :param is_timeout: Whether it timed out. It can then send requests to clean up, but not report a state.
    """

    reason: str | None = None
    kill_time: float = float("inf")
    is_timeout: bool = False


class Run:
    """
    A single-use context manager that runs one program on the current thread.

    The watchdog process starts immediately, while the caller determines what to launch. Leaving the context
    terminates all remaining processes.

    ``connected_at`` is the monotonic time at which both channels connected, and ``report_body`` is the body
    of the terminal message.

    :param final: Whether a terminal message takes effect as soon as it is acknowledged, as in Airflow's API.
        In a Python task, it takes effect only if the program exits without a protocol violation.
    :raises LaunchError: If the watchdog cannot start for lack of processes or file descriptors.
    """

    def __init__(self, *, final: bool = True) -> None:
        self._settings = RunSettings()
        self._report_is_final = final
        self._max_grace = float("inf") if final else PYTHON_TASK_GRACE_SECONDS
        self._overtime = self._suspended_overtime = OVERTIME_SECONDS
        self._timeout_seconds: float | None = None
        self._timers: dict[Callable[[], None], float] = {}
        self.report_body: dict[str, Any] | None = None
        self.connected_at: float | None = None
        self._termination: _Termination | None = None
        self._requested_stop_reason: str | None = None
        self._is_answering = False
        self._prepared = PreparedLaunch()
        self.host = Host(self)

    def __enter__(self) -> Run:
        return self

    def __exit__(self, *_: object) -> None:
        self.host.close()
        self._prepared.release()

    # -- lifecycle

    def launch(
        self,
        settings: RunSettings,
        prepared: PreparedLaunch,
        get_extra_env: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        """
        Start the prepared program, if any, without waiting for it to connect.

        :param get_extra_env: Called at launch to get additional environment variables.
        """
        self.configure(settings, prepared)
        self.start_program(get_extra_env)

    def configure(self, settings: RunSettings, prepared: PreparedLaunch) -> None:
        """Do the part of :meth:`launch` that runs no code of the program."""
        self._prepared = prepared
        if prepared.launch is None:
            self.stop(prepared.failure, grace=0)
            return
        self._settings = settings
        self._timeout_seconds = prepared.launch.execution_timeout or settings.execution_timeout

    def start_program(self, get_extra_env: Callable[[], Mapping[str, str]]) -> None:
        """Do the rest of :meth:`launch`, unless the run has been stopped."""
        launch = self._prepared.launch
        if launch is None or self.host.phase is not Phase.PREPARED:
            return
        directory = None if launch.directory is None else str(launch.directory)
        command = [str(part) for part in launch.command]  # The command may contain Path objects.
        self.host.launch(
            command,
            {**self._prepared.environment, **get_extra_env()},
            directory,
            startup_timeout=self._settings.startup_timeout,
            slow_fix=self._settings.slow_fix,
        )

    def serve(
        self,
        handler: ProgramHandler,
        start_task: Callable[[], Mapping[str, Any]],
        overtime: float = OVERTIME_SECONDS,
        suspended_overtime: float = OVERTIME_SECONDS,
    ) -> RunResult:
        """
        Serve requests until the program and all of its descendants have exited.

        :param start_task: Returns the startup details. They are not sent if it calls :meth:`stop_and_wait`.
        :param overtime: Seconds that the program may keep running after it reports its outcome.
        :param suspended_overtime: The equivalent limit if the task is suspended or rescheduled.
        """
        self._handler = handler
        self._overtime = overtime
        self._suspended_overtime = suspended_overtime
        terminal: Literal["final", "provisional"] = "final" if self._report_is_final else "provisional"
        self._session: SupervisorSession = SupervisorSession(
            limits=self._settings.limits, parse=handler.parse_request, terminal=terminal
        )
        for level, text in self._prepared.notes:
            handler.log_message(level, text, {})
        try:
            details = start_task()
            if self.host.phase is not Phase.ENDED:
                self._send_startup_details(details)
            self._run_until_exit()
        except BaseException:  # Airflow's execution_timeout can raise at any point.
            self.stop_and_wait()
            raise
        finally:
            self._report_cut_output()
        return self._build_result()

    def _report_cut_output(self) -> None:
        if self.host.is_output_cut:
            text = (
                f"The log is cut here, because output was still arriving {MAX_DRAIN_SECONDS:g} s after the "
                "program had exited. The rest is lost. Log fewer lines, or write them to a file."
            )
            self._handler.log_message(logging.WARNING, text, {})

    def _send_startup_details(self, details: Mapping[str, Any]) -> None:
        try:
            self._session.start(details)
        except UnencodableFrame as error:
            self.stop(
                f"Cannot send the startup details to the program: {error}. Check the run's conf and the "
                "task's arguments. A number must fit in 64 bits, so pass a larger one as a string."
            )
            self.stop_and_wait()
        else:
            self._send_queued_frames()  # The host sends them as soon as the program is connected.

    def _run_until_exit(self) -> None:
        while self.host.phase is not Phase.ENDED:
            self.host.handle_events(self._run_due_timer())

    def _run_due_timer(self) -> float:
        """Handle a requested stop and the first timer that is due, and return the seconds until the next."""
        if self._requested_stop_reason is not None and self._termination is None:
            self.stop(self._requested_stop_reason, self._max_grace)
        callback = min(self._timers, key=self._timers.__getitem__, default=None)
        if callback is None:
            return float("inf")
        seconds_left = self._timers[callback] - time.monotonic()
        if seconds_left > 0:
            return seconds_left
        del self._timers[callback]
        if self.host.phase in (Phase.PREPARED, Phase.BOOTING, Phase.RUNNING):
            callback()
        return 0

    def keep_alive(self) -> bool:
        """
        Run the timers while the handler is busy with a slow request, or with starting the task.

        :returns: False if the program has been terminated, so that it cannot use the result.
        """
        while self._run_due_timer() == 0:
            pass
        if self.host.phase is Phase.BOOTING and not self._is_answering:
            self.host.handle_events(0)  # Accept the program's connections before the startup timeout.
        return self._termination is None or time.monotonic() < self._termination.kill_time

    @property
    def _has_timed_out(self) -> bool:
        return self._termination is not None and self._termination.is_timeout

    def _build_result(self) -> RunResult:
        exit_code = self.host.exit_code
        outcome = self._session.finish(exit_code)
        stop_reason = self._termination.reason if self._termination else None
        if outcome.report is None or self._has_timed_out:
            launch_failure = str(self.host.failure) if self.host.failure else None
            return RunResult(report=None, body=None, failure=stop_reason or launch_failure or outcome.failure)
        late_failure = stop_reason  # A failure after the report does not change the outcome.
        if exit_code and self._termination is None:
            exit_text = describe_exit(exit_code)
            late_failure = f"The program ended with {exit_text} after it had reported {outcome.report.state}."
        if late_failure:
            self._handler.log_message(logging.WARNING, late_failure, {})
        return RunResult(outcome.report, self.report_body, failure=None)

    def fail_if_task_missing(self, result: RunResult, task_id: str) -> RunResult:
        """Convert the report that the program does not implement its task into a failure."""
        if result.report is None or result.report.state != "removed":
            return result
        return RunResult(
            report=None, body=None, failure=describe_missing_task(self._prepared.launch, task_id)
        )

    # -- timers and termination

    def call_at(self, due_time: float, callback: Callable[[], None]) -> None:
        """Schedule a single call at a monotonic time, provided that the program is still running."""
        self._timers[callback] = due_time

    def set_deadline(self, seconds: float, deadline: float) -> None:
        """
        Set an execution deadline, unless an earlier one exists or the task has already reported.

        :param seconds: The timeout to show in the task log.
        """
        if self.report_body or self._termination is not None:
            return
        if deadline < self._timers.get(self._handle_timeout, float("inf")):
            self._timeout_seconds = seconds
            self.call_at(deadline, self._handle_timeout)

    def _handle_timeout(self) -> None:
        subject = "task" if self._report_is_final else "program"  # A Python task has a separate timeout.
        self._termination = _Termination(is_timeout=True)
        self.stop(
            f"The {subject} exceeded its execution_timeout of {self._timeout_seconds:g} s and was stopped."
        )

    def _stop_lingering_program(self) -> None:
        last_action = "had reported" if self.report_body is not None else "had closed its channel"
        self._handler.log_message(
            logging.WARNING, f"The program was still running after it {last_action}, and was stopped.", {}
        )
        self.stop(reason=None)

    def request_stop(self, reason: str) -> None:
        """Request a :meth:`stop`. This is safe to call from signal handlers and other threads."""
        self._requested_stop_reason = reason
        self.host.wake()

    def stop(self, reason: str | None, grace: float = float("inf")) -> None:
        """
        Start terminating the program and its descendants.

        :param reason: The failure message to use if the task has not reported an outcome.
        :param grace: An upper bound on the configured seconds between SIGTERM and SIGKILL.
        """
        termination = self._termination = self._termination or _Termination()
        termination.reason = termination.reason or reason
        self._timers.clear()
        grace = min(self._settings.kill_grace, grace)
        termination.kill_time = min(termination.kill_time, time.monotonic() + grace)
        self.host.stop(grace)

    def stop_and_wait(self) -> None:
        """Terminate the program and its descendants, and wait for them to exit."""
        self.stop(reason=None, grace=self._max_grace)
        # During a request, the host is already in a step, and the loop waits after the reply.
        while self.host.phase is not Phase.ENDED and not self._is_answering:
            self.host.handle_events(1)

    # -- callbacks from the host

    def handle_connect(self) -> None:
        """Start the execution timer."""
        self.connected_at = time.monotonic()
        self._handler.handle_connect()
        if self._timeout_seconds is not None:
            self.set_deadline(self._timeout_seconds, self.connected_at + self._timeout_seconds)

    def receive_comm(self, data: bytes) -> None:
        """Handle the program's requests."""
        self._handler.observe_data("comm", data)
        for event in self._session.receive_comm(data):
            if isinstance(event, RequestReceived):
                self._answer_request(event)
                continue
            self._handler.observe_invalid_input(event)
            if event is self._session.violation:
                self.stop(f"The program violated the wire protocol and was stopped: {event.reason}.")
        self._send_queued_frames()
        is_stop_planned = self._termination is not None or self._stop_lingering_program in self._timers
        if not data and not is_stop_planned:
            self.call_at(time.monotonic() + self._overtime, self._stop_lingering_program)

    def _answer_request(self, request: RequestReceived) -> None:
        if request.note:
            self._handler.log_message(logging.WARNING, request.note, {})
        if request.terminal and self._has_timed_out:
            if self._report_is_final:
                self._session.reply(request, error=_TIMEOUT_ERROR)
            return
        if self._report_is_final or not request.terminal:  # else the session has acknowledged it
            self._is_answering = True
            try:
                self._session.reply(request, *self._handler.answer_request(request))
            finally:
                self._is_answering = False
        if request.terminal and self._session.report is not None:
            self.report_body = request.body
            self._timers.pop(self._handle_timeout, None)
            is_suspended = type(request.message).__name__ in _SUSPENDING_TYPES
            overtime = self._suspended_overtime if is_suspended else self._overtime
            self.call_at(time.monotonic() + overtime, self._stop_lingering_program)

    def _send_queued_frames(self) -> None:
        for frame in self._session.data_to_send():
            self._handler.send_frame(self.host, frame)

    def receive_logs(self, data: bytes) -> None:
        """Forward the program's log records."""
        self._handler.observe_data("logs", data)
        self._handler.write_records("logs", self._session.receive_logs(data))

    def receive_stdout(self, data: bytes) -> None:
        """Forward the program's standard output."""
        self._forward_output("stdout", data)

    def receive_stderr(self, data: bytes) -> None:
        """Forward the program's standard error."""
        self._forward_output("stderr", data)

    def _forward_output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        self._handler.observe_data(stream, data)
        self._handler.write_records(stream, self._session.receive_output(stream, data))
