"""The child process in which ``xcoms.py`` runs a custom XCom backend. It runs no other code."""

from __future__ import annotations

import contextlib
import functools
import os
import signal
import stat
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ClassVar

from airflow_handoff.compat import decimals
from airflow_handoff.compat.versions import HAS_XCOM_COORDINATES

if TYPE_CHECKING:
    from multiprocessing.connection import Connection


def serve_backend_calls(channel: Connection, worker_pid: int, team_name: str | None) -> None:
    """
    Answer calls until the channel is closed.

    :param worker_pid: The PID of the parent process.
    :param team_name: The team whose secrets the backend reads, if Airflow supports that.
    """
    _detach_from_worker(channel, worker_pid)
    from airflow.sdk.execution_time import context, task_runner

    if team_name:
        context.set_current_team_name(team_name)
    task_runner.SUPERVISOR_COMMS = _ParentComms(channel)  # type: ignore[assignment]
    while True:
        function_name, arguments = channel.recv()
        try:
            result = _FUNCTIONS[function_name](_resolve_backend(), *arguments)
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


@functools.cache
def _resolve_backend() -> Any:
    from airflow.sdk.execution_time.xcom import resolve_xcom_backend

    _keep_unknown_classes()
    return resolve_xcom_backend()  # type: ignore[no-untyped-call]


def _load_values(backend: Any, key: str, rows: list[Any]) -> list[Any]:
    """Return the values in the form that the database would hold without a backend."""
    from airflow.sdk.execution_time.comms import XComResult
    from airflow.sdk.serde import serialize

    load_value = backend._load if HAS_XCOM_COORDINATES else backend.deserialize_value
    serialized_values = []
    for row in rows:
        value = None
        if row is not None:
            value = load_value(XComResult(key=key, value=row))
        serialized_values.append(serialize(decimals.preserve_digits(value)))
    return serialized_values


def _store_value(backend: Any, ti: Any, request: Any) -> Any:
    """Return what the database should hold for a ``SetXCom`` request."""
    from airflow.sdk.bases import xcom
    from airflow.sdk.serde import deserialize

    value = decimals.preserve_digits(deserialize(request.value))
    task_key = {name: getattr(request, name) for name in ("dag_id", "run_id", "task_id")}
    map_index = -1 if request.map_index is None else request.map_index
    if not HAS_XCOM_COORDINATES:
        return backend.serialize_value(value=value, key=request.key, map_index=map_index, **task_key)
    is_same_task = all(getattr(ti, name) == task_key[name] for name in task_key)
    if is_same_task and map_index in (-1, ti.map_index):
        coordinate = xcom._own_coordinate(ti)
    else:
        coordinate = xcom.XComCoordinate(**task_key)
    return backend._store(coordinate, map_index, request.key, value)


def _delete_value(backend: Any, request: Any) -> None:
    """Delete an XCom and purge its stored value."""
    backend.delete(**request.model_dump(include={"key", "dag_id", "run_id", "task_id", "map_index"}))


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "load": _load_values,
    "store": _store_value,
    "delete": _delete_value,
}


class _UnknownObject:
    """An instance of a class that cannot be imported. It is serialized exactly as it was read."""

    __version__: ClassVar[int]

    def __init__(self, data: Any) -> None:
        self._data = data

    @classmethod
    def deserialize(cls, data: Any, version: int) -> _UnknownObject:
        """Keep the data."""
        return _build_placeholder_class(f"{cls.__module__}.{cls.__qualname__}", version)(data)

    def serialize(self) -> Any:
        """Return the data. Airflow serializes it further only if it is a dictionary."""
        from airflow.sdk.serde import serialize

        data = decimals.preserve_digits(self._data)
        return data if isinstance(data, dict) else serialize(data)


@functools.cache
def _build_placeholder_class(name: str, version: int = 0) -> type[_UnknownObject]:
    module, _, class_name = name.rpartition(".")
    return type(class_name, (_UnknownObject,), {"__module__": module, "__version__": version})


def _keep_unknown_classes() -> None:
    """
    Make the deserializer of this process keep a class that it may not or cannot import, instead of raising.

    Backends deserialize whole values, but a dataclass or model is often defined in a Dag file, which is not
    imported here. Programs read such an object as a record. No class outside the allow list is imported.
    """
    from airflow.sdk import serde

    module: Any = serde
    is_allowed = module._match
    import_class = module.import_string

    def import_or_keep(name: str) -> Any:
        if is_allowed(name) or name in module._extra_allowed:
            with contextlib.suppress(ImportError):
                return import_class(name)
        return _build_placeholder_class(name)

    module._match = lambda name: True
    module.import_string = import_or_keep
