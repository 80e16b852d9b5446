"""
Store the length of a task's result, without which Airflow cannot expand another task over it.

Airflow's own SDKs do not send it. A worker cannot tell whether a task expands over the result, so every list
and map gets one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from airflow_handoff._airflow.supervisor.replies import Reply

_BAD_REQUEST = 400


class ResultLengths:
    """
    Adds ``mapped_length`` to the results of one task attempt.

    :param ti: The task instance.
    """

    def __init__(self, ti: Any) -> None:
        self._ti = ti
        self._program_sends_lengths = False

    def measure_result(self, request: Any) -> int | None:
        """Return the length to add to a request, or None if it needs none."""
        if type(request).__name__ != "SetXCom" or not self._is_unmapped_result(request):
            return None
        if request.mapped_length is not None:
            # Such a program omits the length only after Airflow has refused it.
            self._program_sends_lengths = True
        if self._program_sends_lengths:
            return None
        value = request.value
        is_plain_map = isinstance(value, dict) and "__classname__" not in value
        return len(value) if is_plain_map or isinstance(value, list) else None

    def _is_unmapped_result(self, request: Any) -> bool:
        ti = self._ti
        is_own_xcom = (request.dag_id, request.run_id, request.task_id) == (ti.dag_id, ti.run_id, ti.task_id)
        is_unmapped = ti.map_index in (None, -1) and request.map_index in (None, -1)
        return request.key == "return_value" and is_own_xcom and is_unmapped


def forward_with_length(request: Any, *, length: int, forward: Callable[[Any], Reply]) -> Reply:
    """Store a result with its length, or without it if Airflow refuses, as above ``max_map_length``."""
    if type(request).__name__ != "SetXCom":  # An XCom backend can read secrets while it stores the result.
        return forward(request)
    reply = forward(request.model_copy(update={"mapped_length": length}))
    if reply.error and reply.error["detail"].get("status_code") == _BAD_REQUEST:
        return forward(request)
    return reply
