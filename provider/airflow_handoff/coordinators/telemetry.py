"""
Emit a trace span and metrics for each run of a non-Python task.

Only IDs, timings and counts are recorded, never log lines, values or arguments.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from airflow_handoff._airflow import traces

#: The name of the span: one for each run of a program.
SPAN = "handoff.program"
#: Counts runs by coordinator and final state.
ENDED = "handoff.foreign_tasks"
#: The time from launching a program until both channels are connected.
LAUNCH = "handoff.foreign_launch"


class ProgramRun:
    """
    Telemetry for one run of a program. These methods never raise.

    :param coordinator: The class name of the coordinator.
    :param ti: The task instance, as a mapping or Airflow's model.
    """

    def __init__(self, coordinator: str, ti: Any) -> None:
        self._coordinator = coordinator
        self._launched: float | None = None
        self._requests = self._received = self._sent = 0
        map_index = _of(ti, "map_index")
        if map_index is None:
            map_index = -1
        attributes: dict[str, str | int] = {
            "airflow.dag_id": str(_of(ti, "dag_id")),
            "airflow.dag_run.run_id": str(_of(ti, "run_id")),
            "airflow.task_id": str(_of(ti, "task_id")),
            "airflow.task_instance.map_index": int(map_index),
            "airflow.task_instance.try_number": int(_of(ti, "try_number") or 1),
            "handoff.coordinator": coordinator,
        }
        carrier = None if traces.current() else _of(ti, "context_carrier")
        self._span = traces.begin(SPAN, carrier=carrier, attributes=attributes)

    def launching(self) -> dict[str, str]:
        """Record the launch and return the environment variables that propagate the trace context."""
        self._launched = time.monotonic()
        traces.event(self._span, "launched")
        return traces.environment(self._span)

    def connected(self) -> None:
        """Note that both channels are connected."""
        traces.event(self._span, "connected")
        if self._launched is not None:
            from airflow_handoff._airflow import metrics

            launch_duration = timedelta(seconds=time.monotonic() - self._launched)
            metrics.timing(LAUNCH, launch_duration, {"coordinator": self._coordinator})

    def received(self, data: bytes | bytearray) -> None:
        """Count the bytes received from the program."""
        self._received += len(data)

    def sent(self, data: bytes | bytearray) -> None:
        """Count the bytes sent to the program."""
        self._sent += len(data)

    def asked(self) -> None:
        """Count a request from the program."""
        self._requests += 1

    def ended(self, exit_code: int | None, state: str) -> None:
        """
        Record the result and end the span.

        :param exit_code: The exit code, negative for a signal or ``None`` if no program was started.
        :param state: The final task state.
        """
        from airflow_handoff._airflow import metrics

        metrics.incr(ENDED, {"coordinator": self._coordinator, "state": state})
        span = self._span
        self._span = None
        exit_attributes = {} if exit_code is None else {"process.exit.code": exit_code}
        traces.event(span, "exited", exit_attributes)
        attributes: dict[str, str | int] = {
            "handoff.requests": self._requests,
            "handoff.bytes_received": self._received,
            "handoff.bytes_sent": self._sent,
            "handoff.state": state,
        }
        error = state if state in ("failed", "up_for_retry") else None
        traces.end(span, attributes, error=error)


def _of(ti: object, name: str) -> Any:
    if isinstance(ti, Mapping):
        return ti.get(name)
    return getattr(ti, name, None)
