"""
Forward a program's requests through the supervisor of the Python task that runs it.

The operator returns or raises to put Airflow's task runner into the state that the program reported.
:func:`amend_terminal_message` then copies the program's fields into the runner's terminal message, so that
the outcome is the same as under a coordinator.
"""

from __future__ import annotations

import contextlib
import functools
import os
import signal
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

import structlog
from airflow.sdk.execution_time import comms as _comms
from airflow.sdk.execution_time import task_runner as _runner
from airflow.sdk.log import mask_secret
from pydantic import BaseModel, TypeAdapter, ValidationError

from airflow_handoff._supervisor.backend_process import call_in_this_process
from airflow_handoff._supervisor.config import get_custom_xcom_backend, get_state_store_backend
from airflow_handoff._supervisor.logs import build_log_writer
from airflow_handoff._supervisor.lookups import Lookups, get_secrets_team
from airflow_handoff._supervisor.masking import mask_json_forms, mask_secrets
from airflow_handoff._supervisor.replies import (
    LogWriter,
    RequestForwarder,
    RuntimeReply,
    build_error_reply,
    convert_validation_error,
    sanitize_request_body,
)
from airflow_handoff._supervisor.xcoms import XComBackend
from airflow_handoff.compat.envelopes import import_serde
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_RAW_NEXT_KWARGS
from airflow_handoff.wire.ending import TERMINAL_TYPE_NAMES


@functools.cache
def _get_request_adapter() -> Any:
    return TypeAdapter(_comms.ToSupervisor)


class TaskBridge:
    """
    Handles a program's requests through the supervisor of its Python task.

    :param ti: The running task instance.
    :param dag_run: The task's Dag run, whose team selects the secrets.
    """

    def __init__(self, ti: Any, dag_run: Any) -> None:
        self.log_message: LogWriter = build_log_writer([structlog.get_logger()])
        #: The most recent HITL request.
        self.last_hitl_request: dict[str, Any] = {}
        self._lookups = Lookups(self.log_message)
        self._lookups.team_name = get_secrets_team(dag_run)
        self._forward: RequestForwarder = self._forward_request
        if backend_name := get_custom_xcom_backend():
            xcom_backend = XComBackend(backend_name, ti, self.log_message, call_in_this_process)
            self._forward = functools.partial(xcom_backend.answer_request, forward=self._forward)
        if backend_name := get_state_store_backend():
            from airflow_handoff._supervisor.state_stores import StateBackend  # Needs Airflow 3.3.

            backend = StateBackend(backend_name, ti, self.log_message, call_in_this_process)
            self._forward = functools.partial(backend.answer_request, forward=self._forward)

    def parse_request(self, body: dict[str, Any]) -> Any:
        """
        Return Airflow's model of a request.

        :raises BadRequest: If the request is invalid for this Airflow version.
        """
        if not HAS_AWAITING_INPUT and body.get("type") == "AwaitInputTask":
            return None  # The session keeps the message, and the operator defers to a trigger.
        try:
            supported_body = _drop_unsupported_fields(sanitize_request_body(body))
            return _get_request_adapter().validate_python(supported_body)
        except ValidationError as error:
            raise convert_validation_error(error) from error

    def answer_request(self, model: Any, request_id: int, carrier: Mapping[str, str] | None) -> RuntimeReply:
        """Handle a request. Errors are returned as replies."""
        return self._lookups.answer_request(model, self._forward)

    def _forward_request(self, model: Any) -> RuntimeReply:
        from airflow.sdk.exceptions import AirflowRuntimeError

        name = type(model).__name__
        if name == "ResendLoggingFD":
            return build_error_reply("file descriptors cannot be sent over TCP", 400)
        if name == "CreateHITLDetailPayload":
            self.last_hitl_request = model.model_dump(exclude={"type"})
        if name == "MaskSecret":
            mask_secret(model.value, model.name)
            mask_json_forms(model.value, model.name)
        try:
            with _block_timeout_alarm():
                message = _runner.SUPERVISOR_COMMS.send(model)
        except AirflowRuntimeError as error:
            return RuntimeReply(error=error.error.model_dump(mode="json"))
        except Exception as error:
            return build_error_reply(f"{type(error).__name__}: {error}", status_code=None)
        if message is None:
            return RuntimeReply()
        mask_secrets(message)
        # Unset fields may not exist in older schemas. The wire protocol uses the field aliases.
        body: dict[str, Any] = message.model_dump(exclude_unset=True, by_alias=True)
        return RuntimeReply(body={**body, "type": message.type})


def _drop_unsupported_fields(body: dict[str, Any]) -> dict[str, Any]:
    """Remove optional fields from newer schemas that this Airflow version does not accept."""
    model_class = getattr(_comms, str(body.get("type")), None)
    if body.get("type") in ("RetryTask", "DeferTask") and isinstance(model_class, type):
        fields = model_class.model_fields  # type: ignore[attr-defined]
        optional_fields = ("retry_reason", "retry_delay_seconds", "queue")
        return {key: value for key, value in body.items() if key in fields or key not in optional_fields}
    return body


@contextlib.contextmanager
def _block_timeout_alarm() -> Iterator[None]:
    """Block the ``execution_timeout`` alarm, which could leave a reply unread for the next request."""
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGALRM})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


# -- the start


def build_startup_details(
    ti: Any, *, resume_call: tuple[str, Mapping[str, Any]] | None, bindings: list[dict[str, Any]]
) -> dict[str, Any]:
    """
    Build the startup details that Airflow's supervisor would send.

    :param ti: The running task instance.
    :param resume_call: The method name and keyword arguments if the task is resuming, otherwise None.
    :param bindings: The task's arguments. The key is omitted if there are none.
    """
    server_context = ti._ti_context_from_server
    context: dict[str, Any] = {}
    if server_context is not None:
        context = server_context.model_dump()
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
    if resume_call is not None:
        next_method, next_kwargs = resume_call
        context["next_method"] = next_method
        raw_kwargs = getattr(server_context, "next_kwargs", None)
        if HAS_RAW_NEXT_KWARGS and isinstance(raw_kwargs, dict) and raw_kwargs:
            context["next_kwargs"] = raw_kwargs
        else:
            context["next_kwargs"] = serialize_value(dict(next_kwargs))
    if bindings:
        context["arg_bindings"] = bindings
    bundle = getattr(ti, "bundle_instance", None)
    return {
        "type": "StartupDetails",
        "ti": _dump_task_instance(ti),
        "dag_rel_path": get_dag_rel_path(ti),
        "bundle_info": {
            "name": getattr(bundle, "name", "") or "",
            "version": getattr(bundle, "version", None),
        },
        "start_date": getattr(ti, "start_date", None) or datetime.now(UTC),
        "ti_context": context,
        "sentry_integration": "",
    }


def _dump_task_instance(ti: Any) -> dict[str, Any]:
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
    fields = {name: getattr(ti, name, None) for name in names}
    map_index = getattr(ti, "map_index", None)
    if map_index is None:
        map_index = -1
    queue = getattr(ti, "queue", None) or getattr(ti.task, "queue", None) or "default"
    return {**fields, "map_index": map_index, "queue": queue}


def get_dag_rel_path(ti: Any) -> str:
    """Return the path of the Dag file, relative to its bundle if known."""
    path = str(getattr(ti.task.dag, "fileloc", "") or "")
    root = getattr(getattr(ti, "bundle_instance", None), "path", None)
    if path and root:
        return os.path.relpath(path, root)
    return path


def serialize_value(value: Any) -> Any:
    """Convert a value to JSON types, serializing timestamps and other objects as Airflow 3.3 does."""
    if isinstance(value, Mapping):
        return {str(key): serialize_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [serialize_value(item) for item in value]
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    if isinstance(value, datetime):  # Airflow 3.1 uses a different datetime class.
        value = datetime.fromisoformat(value.isoformat())
    try:
        return import_serde().serialize(value)
    except Exception:
        return str(value)


# -- the end


class _TerminalMessageInterceptor:
    """Wraps the task's supervisor channel to modify one terminal message, then removes itself."""

    def __init__(self, channel: Any, message_type: str, amend_message: Callable[[Any], Any]) -> None:
        self._channel = channel
        self._message_type = message_type
        self._amend_message = amend_message

    def __getattr__(self, name: str) -> Any:
        return getattr(self._channel, name)

    def send(self, msg: BaseModel, *args: Any, **kwargs: Any) -> Any:
        if type(msg).__name__ in TERMINAL_TYPE_NAMES and getattr(_runner, "SUPERVISOR_COMMS", None) is self:
            _runner.SUPERVISOR_COMMS = self._channel
        if type(msg).__name__ == self._message_type:
            msg = self._amend_message(msg)
        return self._channel.send(msg, *args, **kwargs)


def amend_terminal_message(body: Mapping[str, Any]) -> None:
    """
    Copy the program's fields into the terminal message that Airflow's task runner sends next.

    The caller must then return or raise so that the runner reaches the same state.

    :param body: The program's terminal message.
    """
    message_type = str(body["type"])
    amend_message = {
        "SucceedTask": _merge_outlets,
        "TaskState": _copy_state,
        "RetryTask": _build_field_copier("retry_delay_seconds", "retry_reason"),
        "DeferTask": _copy_next_kwargs,
        "AwaitInputTask": _build_field_copier("next_kwargs"),
    }.get(message_type)
    if message_type == "AwaitInputTask" and not HAS_AWAITING_INPUT:
        message_type = "DeferTask"  # The operator defers on this Airflow version.
    if amend_message is not None:
        _runner.SUPERVISOR_COMMS = _TerminalMessageInterceptor(  # type: ignore[assignment]
            _runner.SUPERVISOR_COMMS, message_type, lambda message: amend_message(message, body)
        )


def _copy_state(message: Any, body: Mapping[str, Any]) -> Any:
    return type(message).model_validate({**message.model_dump(), "state": body["state"]})


def _build_field_copier(*names: str) -> Callable[[Any, Mapping[str, Any]], Any]:
    def copy_fields(message: BaseModel, body: Mapping[str, Any]) -> BaseModel:
        supported_names = [name for name in names if name in type(message).model_fields]
        return message.model_copy(
            update={name: body[name] for name in supported_names if body.get(name) is not None}
        )

    return copy_fields


def _merge_outlets(message: Any, body: Mapping[str, Any]) -> Any:
    """Add the program's outlets to those of the Dag."""
    program_message = _get_request_adapter().validate_python(body)
    dag_outlets = {(outlet.name, outlet.uri) for outlet in message.task_outlets or []}
    added_outlets = [
        outlet
        for outlet in program_message.task_outlets or []
        if (outlet.name, outlet.uri) not in dag_outlets
    ]
    update = {
        "task_outlets": [*(message.task_outlets or []), *added_outlets],
        "outlet_events": [*(message.outlet_events or []), *(program_message.outlet_events or [])],
        "rendered_map_index": program_message.rendered_map_index or message.rendered_map_index,
    }
    return message.model_copy(update=update)


def _copy_next_kwargs(message: Any, body: Mapping[str, Any]) -> Any:
    # Leave the trigger arguments alone, because Airflow 3.1 and 3.2 can only read their own encoding.
    return message.model_copy(update={"next_kwargs": body.get("next_kwargs") or {}})


def deserialize_value(value: Any) -> Any:
    """Deserialize values in either of Airflow's serialization formats."""
    if isinstance(value, dict):
        if value.keys() == {"__type", "__var"}:
            from airflow.serialization.serialized_objects import BaseSerialization

            return BaseSerialization.deserialize(value)
        if "__classname__" in value:
            return import_serde().deserialize(value)
        return {key: deserialize_value(item) for key, item in value.items()}
    if isinstance(value, list):
        return [deserialize_value(item) for item in value]
    return value
