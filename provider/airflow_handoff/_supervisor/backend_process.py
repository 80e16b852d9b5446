"""
Run the XCom and state store backends of a stub or native task in a child process.

It is forked on first use, as Airflow forks a Python task. This keeps the backends' clients and cached
credentials out of the long-lived worker, and lets heartbeats and timeouts continue.
"""

from __future__ import annotations

import contextlib
import os
import signal
import stat
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from airflow_handoff._supervisor.replies import RequestForwarder
from airflow_handoff._supervisor.xcom_calls import keep_unknown_classes

if TYPE_CHECKING:
    from multiprocessing.connection import Connection

#: Takes a forwarder, a function and its arguments. It returns the result or raises ``BackendError``.
BackendCaller = Callable[..., Any]
_POLL_SECONDS = 0.2


class BackendError(Exception):
    """Raised when a backend raises, exits, or is still busy when the task is terminated."""


def call_in_this_process(forward: RequestForwarder, function: Callable[..., Any], *arguments: Any) -> Any:
    """Call the backend in a Python task, whose process has its own channel to the supervisor."""
    try:
        return function(*arguments)
    except Exception as error:
        raise BackendError(f"{type(error).__name__}: {error}") from error


class BackendProcess:
    """
    The child process of one task attempt.

    :param keep_alive: Called regularly while a backend is busy. It returns False to abandon the call.
    """

    def __init__(self, keep_alive: Callable[[], bool]) -> None:
        self.keep_alive = keep_alive
        self._process: tuple[int, Connection] | None = None
        #: The team whose connections and Variables the backends read.
        self.team_name: str | None = None

    def call_function(self, forward: RequestForwarder, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a module-level function, and forward its requests for connections and Variables."""
        try:
            if self._process is None:
                self._process = _fork_backend_process(self.team_name)
            _pid, channel = self._process
            channel.send((function, arguments))
            while self.keep_alive():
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
        """Terminate the process, if there is one."""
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

    worker_pid = os.getpid()
    parent_end, child_end = Pipe()
    with child_end:
        if pid := os.fork():
            return pid, parent_end
        try:
            _serve_calls(child_end, worker_pid, team_name)
        finally:
            os._exit(0)


def _serve_calls(channel: Connection, worker_pid: int, team_name: str | None) -> None:
    """
    Answer calls until the channel is closed.

    :param worker_pid: The PID of the parent process.
    :param team_name: The team whose secrets the backend reads, if Airflow supports that.
    """
    _detach_from_worker(channel, worker_pid)
    from airflow.sdk.execution_time import context, task_runner

    keep_unknown_classes()
    if team_name:
        context.set_current_team_name(team_name)
    task_runner.SUPERVISOR_COMMS = _ParentComms(channel)  # type: ignore[assignment]
    while True:
        function, arguments = channel.recv()
        try:
            result = function(*arguments)
            channel.send(("result", result))
        except Exception as error:
            channel.send(("error", f"{type(error).__name__}: {error}"))


def _detach_from_worker(channel: Connection, worker_pid: int) -> None:
    """Give up the worker's signal handlers, sockets and pipes, and exit when the worker does."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_DFL)
    null_fd = os.open(os.devnull, os.O_RDWR)
    open_descriptors = {int(name) for name in os.listdir("/dev/fd")}
    for descriptor in open_descriptors - {0, 1, 2, channel.fileno()}:
        with contextlib.suppress(OSError):
            if stat.S_IFMT(os.fstat(descriptor).st_mode) in (stat.S_IFSOCK, stat.S_IFIFO):
                os.dup2(
                    null_fd, descriptor, inheritable=False
                )  # Inherited objects still refer to the number.

    def exit_with_worker() -> None:
        while os.getppid() == worker_pid:
            time.sleep(1)
        os._exit(1)

    threading.Thread(target=exit_with_worker, daemon=True).start()


class _ParentComms:
    """Sends the backend's requests, such as those for connections, to the parent process."""

    def __init__(self, channel: Connection) -> None:
        self._channel = channel
        self._lock = threading.Lock()

    def send(self, msg: Any) -> Any:
        """Return Airflow's model of the reply, or raise its error."""
        from airflow.sdk.exceptions import AirflowRuntimeError
        from airflow.sdk.execution_time import comms

        with self._lock:
            self._channel.send(("request", msg))
            body, error = self._channel.recv()
        if error is not None:
            raise AirflowRuntimeError(comms.ErrorResponse.model_validate(error))
        if body is None:
            return None
        return getattr(comms, body["type"]).model_validate(body)

    async def asend(self, msg: Any) -> Any:
        """Do the same as :meth:`send`."""
        return self.send(msg)
