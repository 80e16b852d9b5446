"""
Route the XCom requests of a stub or native task through the custom XCom backend, as a Python task does.

The backend runs in a child process, which is forked on first use, as Airflow forks a Python task. This keeps
its clients and cached credentials out of the long-lived worker, and lets heartbeats and timeouts continue.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from airflow.sdk._shared.secrets_masker import redact

from airflow_handoff._airflow.supervisor.replies import LogWriter, Reply, build_error_reply
from airflow_handoff._schema.keys import bypasses_xcom_backend

if TYPE_CHECKING:
    from multiprocessing.connection import Connection

RequestForwarder = Callable[[Any], Reply]

#: The requests that involve the backend, and the field of the reply that contains stored values.
_VALUE_FIELD_BY_REQUEST = {
    "GetXCom": "value",
    "GetXComSequenceItem": "root",
    "GetXComSequenceSlice": "root",
    "SetXCom": None,
    "DeleteXCom": None,
}
_POLL_SECONDS = 0.2
_ERROR = 40


class BackendError(Exception):
    """Raised when the backend raises, exits, or is still busy when the task is terminated."""


class XComBackend:
    """
    The custom XCom backend for one task attempt.

    :param name: The class path, for error messages.
    :param ti: The task instance.
    :param log_message: Writes to the task log.
    :param keep_alive: Called regularly while the backend is busy. It returns False to abandon the request.
    """

    def __init__(self, name: str, ti: Any, log_message: LogWriter, keep_alive: Callable[[], bool]) -> None:
        self._name = name
        self._ti = ti
        self._log_message = log_message
        self._keep_alive = keep_alive
        self._process: tuple[int, Connection] | None = None
        #: The team whose connections and Variables the backend reads.
        self.team_name: str | None = None

    def answer_request(self, request: Any, forward: RequestForwarder) -> Reply:
        """
        Handle any request. Errors are logged and returned as replies.

        :param forward: Sends a request to Airflow.
        """
        name = type(request).__name__
        if name not in _VALUE_FIELD_BY_REQUEST or bypasses_xcom_backend(request.key):
            return forward(request)
        try:
            if name == "SetXCom":
                stored_value = self._call_backend(forward, "store", self._ti, request)
                return forward(request.model_copy(update={"value": stored_value}))
            if name == "DeleteXCom":
                self._call_backend(forward, "delete", request)
                return Reply()
            return self._pull_through_backend(request, forward)
        except BackendError as error:
            action = {"SetXCom": "store", "DeleteXCom": "delete"}.get(name, "load")
            message = (
                f"The XCom backend {self._name} cannot {action} the XCom {request.key!r} of the task "
                f"{request.task_id!r}: {redact(str(error))}"
            )
            self._log_message(_ERROR, message, {})
            return build_error_reply(message, status_code=None)

    def _pull_through_backend(self, request: Any, forward: RequestForwarder) -> Reply:
        reply = forward(request)
        name = type(request).__name__
        field = str(_VALUE_FIELD_BY_REQUEST[name])
        if reply.body is None or reply.body.get(field) is None:
            return reply
        stored_value = reply.body[field]
        if name != "GetXComSequenceSlice":
            (value,) = self._call_backend(forward, "load", request.key, [stored_value])
        elif stored_value:
            value = self._call_backend(forward, "load", request.key, stored_value)
        else:
            value = []
        return Reply({**reply.body, field: value})

    def _call_backend(self, forward: RequestForwarder, function_name: str, *arguments: Any) -> Any:
        """Call a function of ``xcom_process``, and forward its requests for connections and Variables."""
        try:
            if self._process is None:
                self._process = _fork_backend_process(self.team_name)
            _pid, channel = self._process
            channel.send((function_name, arguments))
            while self._keep_alive():
                if not channel.poll(_POLL_SECONDS):
                    continue
                kind, content = channel.recv()
                if kind == "result":
                    return content
                if kind == "error":
                    raise BackendError(content)
                channel.send(forward(content))
            problem = "it had not finished when the task was terminated"
        except EOFError:
            problem = "its process exited"
        except OSError as error:
            problem = f"its process is not available: {error}"
        self.close()
        raise BackendError(problem)

    def close(self) -> None:
        """Terminate the backend's process, if there is one."""
        if self._process is not None:
            pid, channel = self._process
            self._process = None
            channel.close()
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


def _fork_backend_process(team_name: str | None) -> tuple[int, Connection]:
    # ``multiprocessing.Process`` cannot be used, because the workers of some executors are daemon processes.
    from multiprocessing import Pipe

    from airflow_handoff._airflow.supervisor.xcom_process import serve_backend_calls

    worker_pid = os.getpid()
    parent_end, child_end = Pipe()
    with child_end:
        if pid := os.fork():
            return pid, parent_end
        try:
            serve_backend_calls(child_end, worker_pid, team_name)
        finally:
            os._exit(0)
