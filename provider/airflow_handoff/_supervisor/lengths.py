"""
Store the length of a task's result, without which Airflow cannot expand another task over it.

Airflow's own SDKs do not send it. A worker cannot tell whether a task expands over the result, so every list
and map gets one.
"""

from __future__ import annotations

from typing import Any

from airflow_handoff._supervisor.replies import RequestForwarder, RuntimeReply

_BAD_REQUEST = 400


class ResultLengths:
    """
    Adds ``mapped_length`` to the results of one task attempt.

    :param ti: The task instance.
    """

    def __init__(self, ti: Any) -> None:
        self._ti = ti
        self._program_sends_lengths = False
        #: Why no task can expand over the result, or None if one can.
        self.expansion_problem: str | None = "there is none. Return a list or a map"
        if ti.map_index not in (None, -1):  # Airflow counts the instances of a mapped task.
            self.expansion_problem = None

    def is_own_push(self, request: Any) -> bool:
        """Return whether a request stores an XCom of this task."""
        if type(request).__name__ != "SetXCom":
            return False
        ti = self._ti
        return (request.dag_id, request.run_id, request.task_id) == (ti.dag_id, ti.run_id, ti.task_id)

    def is_result(self, request: Any) -> bool:
        """Return whether a request stores the return value of this task."""
        return self.is_own_push(request) and bool(request.key == "return_value")

    def is_unmapped_result(self, request: Any) -> bool:
        """Like :meth:`is_result`, if the task is not mapped."""
        return (
            self.is_result(request) and self._ti.map_index in (None, -1) and request.map_index in (None, -1)
        )

    def store_result(self, request: Any, *, value: object, forward: RequestForwarder) -> RuntimeReply:
        """
        Store a result with its length, or without it if Airflow refuses, as above ``max_map_length``.

        :param value: The program's value, which an XCom backend may have replaced in the request.
        """
        if type(request).__name__ != "SetXCom":  # An XCom backend can read secrets while it stores it.
            return forward(request)
        self.expansion_problem = None
        if request.mapped_length is not None:
            # Such a program omits the length only after Airflow has refused it.
            self._program_sends_lengths = True
            return forward(request)
        length = _measure_value(value)
        if length is None:
            self.expansion_problem = "it is not a list or a map of up to [core] max_map_length items"
            return forward(request)
        if not self._program_sends_lengths:
            reply = forward(request.model_copy(update={"mapped_length": length}))
            if not reply.error or reply.error["detail"].get("status_code") != _BAD_REQUEST:
                return reply
        self.expansion_problem = (
            f"its {length:,} items exceed [core] max_map_length. Return batches of items, or raise that limit"
        )
        return forward(request)


def _measure_value(value: object) -> int | None:
    if isinstance(value, list) or (isinstance(value, dict) and "__classname__" not in value):
        return len(value)
    return None
