"""What the method of a ``DirectCoordinator`` can do with its task."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Mapping
from typing import Any

from airflow_handoff._supervisor.replies import BadRequest
from airflow_handoff._supervisor.task import TaskSupervisor
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.wire.ending import TERMINAL_TYPE_NAMES


class RequestFailed(HandoffError):
    """
    Raised when Airflow returns an error for a request.

    :param reply: The error, as a program would receive it.
    """

    def __init__(self, reply: Mapping[str, Any]) -> None:
        super().__init__(f"The request to Airflow failed: {reply.get('detail') or reply}")
        self.reply = reply


class Deadline:
    """The earliest of a task's execution timeouts."""

    def __init__(self) -> None:
        self.timeout_seconds = math.inf
        self._due_time = math.inf

    def shorten(self, timeout_seconds: float, due_time: float) -> None:
        """Set the monotonic time at which the task times out, unless an earlier one is set."""
        if due_time < self._due_time:
            self.timeout_seconds = timeout_seconds
            self._due_time = due_time

    @property
    def has_passed(self) -> bool:
        """Whether the task has timed out."""
        return time.monotonic() >= self._due_time


class RunningTask:
    """
    The task attempt that is passed to ``DirectCoordinator.run_task``.

    :param details: The startup details, including ``ti``, ``ti_context`` and ``dag_rel_path``.
    """

    def __init__(self, supervisor: TaskSupervisor, details: Mapping[str, Any], deadline: Deadline) -> None:
        self._supervisor = supervisor
        self._deadline = deadline
        self.details = details

    @property
    def should_retry(self) -> bool:
        """Whether Airflow would retry the task if this attempt failed."""
        return self._supervisor.should_retry

    def ask(self, type_name: str, **fields: Any) -> dict[str, Any] | None:
        """
        Send a wire protocol request and return the reply body.

        :raises RequestFailed: If Airflow returns an error, or if a task that has timed out reports a state.
        """
        if type_name in TERMINAL_TYPE_NAMES and self._deadline.has_passed:
            raise RequestFailed({"detail": "the task has timed out"})
        try:
            model = self._supervisor.parse_request({"type": type_name, **fields})
        except BadRequest as bad_request:
            raise RequestFailed({"detail": bad_request.reason}) from bad_request
        body, error = self._supervisor.answer_request(model, request_id=0, carrier=None)
        if error is not None:
            raise RequestFailed(error)
        return body

    def log(self, text: str, level: int = logging.INFO, **fields: Any) -> None:
        """Write a line to the task log."""
        self._supervisor.log_message(level, text, fields)

    def heartbeat(self) -> bool:
        """
        Send a heartbeat if one is due. Call this every few seconds.

        :returns: False if the task has timed out or Airflow has terminated it. The caller must then stop its
            work and return or raise. The outcome is ignored.
        """
        return self._supervisor.keep_task_alive() and not self._deadline.has_passed
