"""
Emit a trace span and metrics for each run of a non-Python task.

Only IDs, timings and counts are recorded, never log lines, values or arguments.
"""

from __future__ import annotations

import time
from datetime import timedelta
from typing import Any

from airflow_handoff._airflow import traces
from airflow_handoff.compat.comms import get_map_index

#: The name of the span: one for each run of a program.
SPAN_NAME = "handoff.program"
#: Counts runs by coordinator and final state.
RUN_COUNT_METRIC = "handoff.foreign_tasks"
#: The time from launching a program until both channels are connected.
LAUNCH_TIME_METRIC = "handoff.foreign_launch"


class RunTelemetry:
    """
    Telemetry for one run of a program. These methods never raise.

    :param coordinator: The class name of the coordinator.
    :param ti: The task instance.
    """

    def __init__(self, coordinator: str, ti: Any) -> None:
        self._coordinator = coordinator
        self._launched_at: float | None = None
        self._request_count = self._bytes_received = self._bytes_sent = 0
        attributes: dict[str, str | int] = {
            "airflow.dag_id": str(ti.dag_id),
            "airflow.dag_run.run_id": str(ti.run_id),
            "airflow.task_id": str(ti.task_id),
            "airflow.task_instance.map_index": get_map_index(ti),
            "airflow.task_instance.try_number": int(ti.try_number or 1),
            "handoff.coordinator": coordinator,
        }
        carrier = None if traces.get_current_traceparent() else getattr(ti, "context_carrier", None)
        self._span = traces.start_span(SPAN_NAME, carrier=carrier, attributes=attributes)

    def record_launch(self) -> dict[str, str]:
        """Record the launch and return the environment variables that propagate the trace context."""
        self._launched_at = time.monotonic()
        traces.add_span_event(self._span, "launched")
        return traces.build_trace_environment(self._span)

    def record_connect(self) -> None:
        """Note that both channels are connected."""
        traces.add_span_event(self._span, "connected")
        if self._launched_at is not None:
            from airflow_handoff._airflow import metrics

            launch_duration = timedelta(seconds=time.monotonic() - self._launched_at)
            metrics.record_duration(LAUNCH_TIME_METRIC, launch_duration, {"coordinator": self._coordinator})

    def count_received_bytes(self, data: bytes | bytearray) -> None:
        """Count the bytes received from the program."""
        self._bytes_received += len(data)

    def count_sent_bytes(self, data: bytes | bytearray) -> None:
        """Count the bytes sent to the program."""
        self._bytes_sent += len(data)

    def count_request(self) -> None:
        """Count a request from the program."""
        self._request_count += 1

    def record_exit(self, exit_code: int | None, state: str) -> None:
        """
        Record the result and end the span.

        :param exit_code: The exit code, negative for a signal or ``None`` if no program was started.
        :param state: The final task state.
        """
        from airflow_handoff._airflow import metrics

        metrics.increment_counter(RUN_COUNT_METRIC, {"coordinator": self._coordinator, "state": state})
        span = self._span
        self._span = None
        exit_attributes = {} if exit_code is None else {"process.exit.code": exit_code}
        traces.add_span_event(span, "exited", exit_attributes)
        attributes: dict[str, str | int] = {
            "handoff.requests": self._request_count,
            "handoff.bytes_received": self._bytes_received,
            "handoff.bytes_sent": self._bytes_sent,
            "handoff.state": state,
        }
        error = state if state in ("failed", "up_for_retry") else None
        traces.end_span(span, attributes, error=error)
