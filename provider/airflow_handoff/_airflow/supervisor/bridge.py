"""
Forward a program's requests through the supervisor of the Python task that runs it.

The operator returns or raises to put Airflow's task runner into the state that the program reported.
:func:`ending` then copies the program's fields into the runner's terminal message, so that the outcome is the
same as under a coordinator.
"""

from __future__ import annotations

import contextlib
import functools
import os
import signal
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timezone
from types import SimpleNamespace
from typing import Any

import structlog
from airflow.sdk.execution_time import comms as _comms
from airflow.sdk.execution_time import task_runner as _runner
from airflow.sdk.log import mask_secret
from pydantic import BaseModel, TypeAdapter, ValidationError

from airflow_handoff._airflow.supervisor.config import custom_xcom_backend
from airflow_handoff._airflow.supervisor.lookups import Lookups
from airflow_handoff._airflow.supervisor.masking import mask_secrets
from airflow_handoff._airflow.supervisor.replies import Emit, Reply, completed, failure, refusal
from airflow_handoff._schema.keys import bypasses_xcom_backend
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_RAW_NEXT_KWARGS

__all__ = ["TaskBridge", "ending", "revived", "startup_details"]

_NOT_OFFERED = frozenset({"ResendLoggingFD"})
_BYPASSED = (
    "The program bypasses the XCom backend {}. "
    "Only a return value without dates, decimals or other Python objects is stored through it."
)
_LEVELS = {10: "debug", 20: "info", 30: "warning", 40: "error", 50: "critical"}


@functools.cache
def _requests() -> Any:
    return TypeAdapter(_comms.ToSupervisor)


class TaskBridge:
    """Handles a program's requests through the supervisor of its Python task."""

    def __init__(self) -> None:
        self.emit: Emit = _emitter()
        #: The most recent HITL request.
        self.asked: dict[str, Any] = {}
        self._lookups = Lookups(self.emit)
        self._has_pushed = False

    def parse(self, body: dict[str, Any]) -> Any:
        """
        Return Airflow's model of a request.

        :raises BadRequest: If the request is invalid for this Airflow version.
        """
        if not HAS_AWAITING_INPUT and body.get("type") == "AwaitInputTask":
            return None  # The session keeps the message, and the operator defers to a trigger.
        try:
            return _requests().validate_python(_for_this_airflow(completed(body)))
        except ValidationError as error:
            raise refusal(error) from error

    def answer(self, model: Any, request_id: int, carrier: Mapping[str, str] | None) -> Reply:
        """Handle a request. Errors are returned as replies."""
        if type(model).__name__ == "SetXCom" and not (self._has_pushed or bypasses_xcom_backend(model.key)):
            self._has_pushed = True
            if backend := custom_xcom_backend():
                self.emit(30, _BYPASSED.format(backend), {})
        return self._lookups.answer(model, self._forward)

    def _forward(self, model: Any) -> Reply:
        from airflow.sdk.exceptions import AirflowRuntimeError

        name = type(model).__name__
        if name in _NOT_OFFERED:
            return failure("file descriptors cannot be sent over TCP", 400)
        if name == "CreateHITLDetailPayload":
            self.asked = model.model_dump(exclude={"type"})
        if name == "MaskSecret":
            mask_secret(model.value, model.name)
        try:
            with _uninterrupted():
                message = _runner.SUPERVISOR_COMMS.send(model)
            if not bypasses_xcom_backend(getattr(model, "key", "")):
                message = _fetched(message)
        except AirflowRuntimeError as error:
            return Reply(error=error.error.model_dump(mode="json"))
        except Exception as error:
            return failure(f"{type(error).__name__}: {error}", None)
        if message is None:
            return Reply()
        mask_secrets(message)
        # Unset fields may not exist in older schemas. The wire protocol uses the field aliases.
        body: dict[str, Any] = message.model_dump(exclude_unset=True, by_alias=True)
        return Reply(body={**body, "type": message.type})


def _for_this_airflow(body: dict[str, Any]) -> dict[str, Any]:
    """Remove optional fields from newer schemas that this Airflow version does not accept."""
    known = getattr(_comms, str(body.get("type")), None)
    if body.get("type") in ("RetryTask", "DeferTask") and isinstance(known, type):
        fields = known.model_fields  # type: ignore[attr-defined]
        optional = ("retry_reason", "retry_delay_seconds", "queue")
        return {key: value for key, value in body.items() if key in fields or key not in optional}
    return body


def _fetched(message: Any) -> Any:
    """Resolve references stored by a custom XCom backend to their values."""
    from airflow.sdk.bases.xcom import BaseXCom
    from airflow.sdk.execution_time.xcom import XCom

    def value(found: Any) -> Any:
        return None if found.value is None else encoded(XCom.deserialize_value(found))

    if XCom is BaseXCom:
        return message
    if isinstance(message, _comms.XComResult):
        return message.model_copy(update={"value": value(message)})
    if isinstance(message, _comms.XComSequenceIndexResult):
        return message.model_copy(update={"root": value(SimpleNamespace(value=message.root))})
    if isinstance(message, _comms.XComSequenceSliceResult):
        return message.model_copy(
            update={"root": [value(SimpleNamespace(value=item)) for item in message.root]}
        )
    return message


@contextlib.contextmanager
def _uninterrupted() -> Iterator[None]:
    """Block the ``execution_timeout`` alarm, which could leave a reply unread for the next request."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGALRM})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _emitter() -> Emit:
    """Return a function that writes to the task log at any level. The program filters its own records."""
    found = structlog.get_config()["processors"]
    processors = [one for one in found if not isinstance(one, structlog.processors.CallsiteParameterAdder)]
    logger = structlog.wrap_logger(None, processors=processors, wrapper_class=structlog.BoundLogger)

    def emit(level: int, event: str, fields: Mapping[str, Any]) -> None:
        known = dict(fields)
        if isinstance(known.get("timestamp"), datetime):
            known["timestamp"] = known["timestamp"].isoformat()
        write = getattr(logger, _LEVELS.get(level, "info"))
        try:
            write(event, **known)
        except Exception:
            with contextlib.suppress(Exception):
                write(f"{event} {known!r}")

    return emit


# -- the start


def startup_details(
    ti: Any, *, resumed: tuple[str, Mapping[str, Any]] | None, bindings: list[dict[str, Any]]
) -> dict[str, Any]:
    """
    Build the startup details that Airflow's supervisor would send.

    :param ti: The running task instance.
    :param resumed: The method name and keyword arguments if the task is resuming, otherwise None.
    :param bindings: The task's arguments. The key is omitted if there are none.
    """
    served = getattr(ti, "_ti_context_from_server", None)
    context: dict[str, Any] = served.model_dump() if served is not None else {}
    run = context.get("dag_run")
    if run is not None:
        context["dag_run"] = {
            "partition_key": None, "partition_date": None, "note": None, "team_name": None, **run
        }  # fmt: skip
    context.setdefault("start_date", getattr(ti, "start_date", None))
    context["xcom_keys_to_clear"] = []  # the task runner has cleared them
    context.pop("upstream_map_indexes", None)
    context["next_method"] = None
    context["next_kwargs"] = None
    if resumed is not None:
        raw = getattr(served, "next_kwargs", None) if HAS_RAW_NEXT_KWARGS else None
        context["next_method"] = resumed[0]
        context["next_kwargs"] = raw if isinstance(raw, dict) and raw else encoded(dict(resumed[1]))
    if bindings:
        context["arg_bindings"] = bindings
    bundle = getattr(ti, "bundle_instance", None)
    return {
        "type": "StartupDetails",
        "ti": _instance(ti),
        "dag_rel_path": dag_rel_path(ti),
        "bundle_info": {
            "name": getattr(bundle, "name", "") or "",
            "version": getattr(bundle, "version", None),
        },
        "start_date": getattr(ti, "start_date", None) or datetime.now(timezone.utc),
        "ti_context": context,
        "sentry_integration": "",
    }


def _instance(ti: Any) -> dict[str, Any]:
    names = (
        "id",
        "task_id",
        "dag_id",
        "run_id",
        "try_number",
        "dag_version_id",
        "hostname",
        "context_carrier",
    )
    found = {name: getattr(ti, name, None) for name in names}
    index = getattr(ti, "map_index", None)
    queue = getattr(ti, "queue", None) or getattr(ti.task, "queue", None) or "default"
    return {**found, "map_index": -1 if index is None else index, "queue": queue}


def dag_rel_path(ti: Any) -> str:
    """Return the path of the Dag file, relative to its bundle if known."""
    path = str(getattr(ti.task.dag, "fileloc", "") or "")
    root = getattr(getattr(ti, "bundle_instance", None), "path", None)
    return os.path.relpath(path, root) if path and root else path


def encoded(value: Any) -> Any:
    """Convert a value to JSON types, serializing timestamps and other objects as Airflow 3.3 does."""
    if isinstance(value, Mapping):
        return {str(key): encoded(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [encoded(item) for item in value]
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    if isinstance(value, datetime):  # Airflow 3.1 uses a different datetime class.
        value = datetime.fromisoformat(value.isoformat())
    try:
        return _serde().serialize(value)
    except Exception:
        return str(value)


def _serde() -> Any:
    try:
        from airflow.sdk import serde
    except ImportError:  # Airflow 3.1
        from airflow.serialization import serde  # type: ignore[attr-defined,no-redef]
    return serde


# -- the end


class _Ending:
    """Wraps the task's supervisor channel to modify one terminal message, then removes itself."""

    def __init__(self, channel: Any, kind: str, change: Callable[[Any], Any]) -> None:
        self._channel = channel
        self._kind = kind
        self._change = change

    def __getattr__(self, name: str) -> Any:
        return getattr(self._channel, name)

    def send(self, msg: BaseModel, *args: Any, **kwargs: Any) -> Any:
        if type(msg).__name__ in _TERMINAL and getattr(_runner, "SUPERVISOR_COMMS", None) is self:
            _runner.SUPERVISOR_COMMS = self._channel
        if type(msg).__name__ == self._kind:
            msg = self._change(msg)
        return self._channel.send(msg, *args, **kwargs)


_TERMINAL = frozenset(
    {"SucceedTask", "TaskState", "RetryTask", "RescheduleTask", "DeferTask", "AwaitInputTask"}
)


def ending(body: Mapping[str, Any]) -> None:
    """
    Copy the program's fields into the terminal message that Airflow's task runner sends next.

    The caller must then return or raise so that the runner reaches the same state.

    :param body: The program's terminal message.
    """
    kind = str(body["type"])
    change = {
        "SucceedTask": _succeeded,
        "TaskState": _stated,
        "RetryTask": _fields("retry_delay_seconds", "retry_reason"),
        "DeferTask": _deferred,
        "AwaitInputTask": _fields("next_kwargs"),
    }.get(kind)
    if kind == "AwaitInputTask" and not HAS_AWAITING_INPUT:
        kind = "DeferTask"  # The operator defers on this Airflow version.
    if change is not None:
        _runner.SUPERVISOR_COMMS = _Ending(  # type: ignore[assignment]
            _runner.SUPERVISOR_COMMS, kind, lambda message: change(message, body)
        )


def _stated(message: Any, body: Mapping[str, Any]) -> Any:
    return type(message).model_validate({**message.model_dump(), "state": body["state"]})


def _fields(*names: str) -> Callable[[Any, Mapping[str, Any]], Any]:
    def change(message: Any, body: Mapping[str, Any]) -> Any:
        known = {name: body.get(name) for name in names if name in type(message).model_fields}
        return message.model_copy(update={name: value for name, value in known.items() if value is not None})

    return change


def _succeeded(message: Any, body: Mapping[str, Any]) -> Any:
    """Add the program's outlets to those of the Dag."""
    theirs = _requests().validate_python(_plain(body))
    known = {(one.name, one.uri) for one in message.task_outlets or []}
    more = [one for one in theirs.task_outlets or [] if (one.name, one.uri) not in known]
    update = {
        "task_outlets": [*(message.task_outlets or []), *more],
        "outlet_events": [*(message.outlet_events or []), *(theirs.outlet_events or [])],
        "rendered_map_index": theirs.rendered_map_index or message.rendered_map_index,
    }
    return message.model_copy(update=update)


def _deferred(message: Any, body: Mapping[str, Any]) -> Any:
    # Leave the trigger arguments alone, because Airflow 3.1 and 3.2 can only read their own encoding.
    return message.model_copy(update={"next_kwargs": body.get("next_kwargs") or {}})


def revived(value: Any) -> Any:
    """Deserialize values in either of Airflow's serialization formats."""
    if isinstance(value, dict):
        if value.keys() == {"__type", "__var"}:
            from airflow.serialization.serialized_objects import BaseSerialization

            return BaseSerialization.deserialize(value)
        if "__classname__" in value:
            return _serde().deserialize(value)
        return {key: revived(item) for key, item in value.items()}
    return [revived(item) for item in value] if isinstance(value, list) else value


def _plain(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return a message with the outlets as maps."""
    outlets = [
        one if isinstance(one, Mapping) else {name: getattr(one, name) for name in ("name", "uri", "type")}
        for one in body.get("task_outlets") or []
    ]
    return {**body, "task_outlets": outlets}
