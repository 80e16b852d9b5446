"""
Route a program's task and asset state through ``[workers] state_store_backend``.

Airflow does that in the accessors of a Python task, so its supervisor only sees the backend's references.
"""

from __future__ import annotations

import logging
import re
from typing import Any
from uuid import UUID

from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.execution_time import context
from airflow.sdk.state import AssetScope, BaseStoreBackend, TaskScope

from airflow_handoff._supervisor.backend_process import BackendCaller, BackendError
from airflow_handoff._supervisor.replies import LogWriter, RequestForwarder, RuntimeReply, build_error_reply
from airflow_handoff.compat.versions import HAS_REGIONS

Scope = TaskScope | AssetScope

_STATE_REQUEST = re.compile(r"(Get|Set|Delete|Clear)(Task|Asset)StateStore(?:ByName|ByUri)?")


class StateBackend:
    """
    The state store backend for one task attempt.

    :param name: The class path, for error messages.
    :param ti: The task instance.
    :param log_message: Writes to the task log.
    :param call_backend: Runs the code that uses the backend.
    """

    def __init__(self, name: str, ti: Any, log_message: LogWriter, call_backend: BackendCaller) -> None:
        self._name = name
        self._ti_id = str(ti.id)
        self._task_scope = _build_task_scope(ti)
        self._log_message = log_message
        self._call_backend = call_backend

    def answer_request(self, request: Any, forward: RequestForwarder) -> RuntimeReply:
        """
        Handle any request. Errors are logged and returned as replies.

        :param forward: Sends a request to Airflow.
        """
        match = _STATE_REQUEST.fullmatch(type(request).__name__)
        if match is None:
            return forward(request)
        action, owner = map(str.lower, match.groups())
        scope = self._find_scope(owner, request)
        if scope is None:
            return forward(request)
        key = None if action == "clear" else request.key
        try:
            if action == "get":
                return self._read_value(request, scope, forward)
            if action == "set":
                return self._write_value(request, scope, forward)
            reply = forward(request)  # As in a Python task, no reference outlives its value.
            if reply.error is None:
                self._call_backend(forward, _remove_values, scope, key)
        except BackendError as error:
            subject = f"the {owner} state" if key is None else f"the {owner} state {key!r}"
            return build_error_reply(self._log_error(f"{action} {subject}", error), status_code=None)
        return reply

    def clear_task_values(self, forward: RequestForwarder) -> None:
        """Remove the values of a successful task, whose references the API server has deleted."""
        try:
            self._call_backend(forward, _remove_values, self._task_scope, None)
        except BackendError as error:
            self._log_error("clear the state of this successful task", error)

    def _find_scope(self, owner: str, request: Any) -> Scope | None:
        """Return None for another task's state or an unnamed asset, which Airflow refuses."""
        if owner == "task":
            return self._task_scope if str(request.ti_id) == self._ti_id else None
        selector = request.model_dump(include={"name", "uri"})
        return AssetScope(**selector) if any(selector.values()) else None

    def _read_value(self, request: Any, scope: Scope, forward: RequestForwarder) -> RuntimeReply:
        reply = forward(request)
        body = reply.body or {}
        stored = body.get("value")
        reference = context._unwrap_external_ref(stored) if isinstance(stored, dict) else None
        if not reference:  # It is missing, or was stored without the backend.
            return reply
        value = self._call_backend(forward, _load_value, scope, reference)
        if value is not None:
            return RuntimeReply({**body, "value": value})
        # A typed SDK would read null as a zero that was found.
        message = f"The state store backend {self._name} no longer has the value of {request.key!r}."
        self._log_message(logging.WARNING, message, {})
        code = "TASK_STORE_NOT_FOUND" if isinstance(scope, TaskScope) else "ASSET_STORE_NOT_FOUND"
        return RuntimeReply({"type": "ErrorResponse", "error": code, "detail": {"key": request.key}})

    def _write_value(self, request: Any, scope: Scope, forward: RequestForwarder) -> RuntimeReply:
        if request.value is None:  # Airflow refuses it, and the earlier value must stay.
            return forward(request)
        reference = self._call_backend(forward, _store_value, scope, request.key, request.value)
        if reference is None:  # The backend leaves this value to the database.
            return forward(request)
        return forward(request.model_copy(update={"value": context._wrap_external_ref(reference)}))

    def _log_error(self, action: str, error: BackendError) -> str:
        message = f"The state store backend {self._name} cannot {action}: {redact(str(error))}"
        self._log_message(logging.ERROR, message, {})
        return message


def _build_task_scope(ti: Any) -> TaskScope:
    index = ti.region_index if HAS_REGIONS else ti.map_index
    fields = {"dag_id": ti.dag_id, "run_id": ti.run_id, "task_id": ti.task_id}
    if HAS_REGIONS:
        fields["region_id"] = ti.region_id or UUID(int=0)
    return TaskScope(**fields, map_index=-1 if index is None else index)


def _get_backend() -> BaseStoreBackend:
    backend = context._get_worker_state_store_backend()
    if backend is None:
        raise BackendError("Airflow has not loaded it")
    return backend


def _load_value(scope: Scope, reference: str) -> Any:
    if isinstance(scope, TaskScope):
        return _get_backend().deserialize_task_state_store_from_ref(reference)
    return _get_backend().deserialize_asset_state_store_from_ref(reference)


def _store_value(scope: Scope, key: str, value: Any) -> str | None:
    if isinstance(scope, TaskScope):
        return _get_backend().serialize_task_state_store_to_ref(value=value, key=key, scope=scope)
    return _get_backend().serialize_asset_state_store_to_ref(value=value, key=key, scope=scope)


def _remove_values(scope: Scope, key: str | None) -> None:
    if key is None:
        _get_backend().clear(scope)
    else:
        _get_backend().delete(scope, key)
