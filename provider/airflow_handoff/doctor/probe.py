"""Check that a bundle starts and connects, without running a task."""

from __future__ import annotations

import time
from typing import Any

from airflow_handoff.coordinators.launch import Launch, PreparedLaunch
from airflow_handoff.coordinators.run import Run
from airflow_handoff.doctor.finding import DoctorFinding
from airflow_handoff.doctor.runtimes import mask_secrets
from airflow_handoff.exceptions import LaunchError
from airflow_handoff.wire.messages import parse_request

_STOP_GRACE_SECONDS = 1.0


class _SilentSupervisor:
    """A supervisor that never sends the startup details."""

    parse_request = staticmethod(parse_request)

    def __init__(self, run: Run) -> None:
        self._run = run

    def handle_connect(self) -> None:
        """Stop the program as soon as it connects."""
        self._run.stop(None, _STOP_GRACE_SECONDS)

    def answer_request(self, request: object) -> tuple[None, None]:
        """Return an empty reply, which is never sent."""
        return None, None

    def _ignore_event(self, *_: object, **__: object) -> None:
        """Ignore the event."""

    observe_data = observe_invalid_input = send_frame = write_records = log_message = _ignore_event


def probe_program(
    subject: str, coordinator: Any, launch: Launch, environment: dict[str, str]
) -> DoctorFinding:
    """
    Start a program as its coordinator would, and report whether it connects.

    :param environment: The complete environment of the program.
    """
    started_at = time.monotonic()
    has_timed_out = False
    try:
        with Run() as run:
            run.launch(coordinator.settings, PreparedLaunch(launch, environment=environment))
            failure = run.serve(_SilentSupervisor(run), dict).failure
            has_timed_out = run.host.has_startup_timed_out
    except LaunchError as error:
        failure = str(error)
    else:
        if run.connected_at is not None:
            message = f"connected after {run.connected_at - started_at:.1f} s"
            return DoctorFinding("connects", "ok", subject, message)
    message = mask_secrets(str(failure))
    if has_timed_out:
        return DoctorFinding(
            "slow-start", "error", subject, message, "raise task_startup_timeout if it needs longer"
        )
    return DoctorFinding(
        "dies-at-start",
        "error",
        subject,
        message,
        "debug it with `handoff run`; it must implement the wire protocol",
    )
