"""Route the XCom requests of a program through the custom XCom backend."""

from __future__ import annotations

import logging
from typing import Any

from airflow.sdk._shared.secrets_masker import redact

from airflow_handoff._schema.keys import bypasses_xcom_backend
from airflow_handoff._supervisor import xcom_calls
from airflow_handoff._supervisor.backend_process import BackendCaller, BackendError
from airflow_handoff._supervisor.replies import LogWriter, RequestForwarder, RuntimeReply, build_error_reply

#: The requests that involve the backend, and the field of the reply that contains stored values.
_VALUE_FIELD_BY_REQUEST = {
    "GetXCom": "value",
    "GetXComSequenceItem": "root",
    "GetXComSequenceSlice": "root",
    "SetXCom": None,
    "DeleteXCom": None,
}


class XComBackend:
    """
    The custom XCom backend for one task attempt.

    :param name: The class path, for error messages.
    :param ti: The task instance.
    :param log_message: Writes to the task log.
    :param call_backend: Runs the code that uses the backend.
    """

    def __init__(self, name: str, ti: Any, log_message: LogWriter, call_backend: BackendCaller) -> None:
        self._name = name
        self._ti = ti
        self._log_message = log_message
        self._call_backend = call_backend

    def answer_request(self, request: Any, forward: RequestForwarder) -> RuntimeReply:
        """
        Handle any request. Errors are logged and returned as replies.

        :param forward: Sends a request to Airflow.
        """
        name = type(request).__name__
        if name not in _VALUE_FIELD_BY_REQUEST or bypasses_xcom_backend(request.key):
            return forward(request)
        try:
            if name == "SetXCom":
                stored_value = self._call_backend(forward, xcom_calls.store_value, self._ti, request)
                return forward(request.model_copy(update={"value": stored_value}))
            if name == "DeleteXCom":
                self._call_backend(forward, xcom_calls.delete_value, request)
                return RuntimeReply()
            return self._pull_through_backend(request, forward)
        except BackendError as error:
            action = {"SetXCom": "store", "DeleteXCom": "delete"}.get(name, "load")
            message = (
                f"The XCom backend {self._name} cannot {action} the XCom {request.key!r} of the task "
                f"{request.task_id!r}: {redact(str(error))}"
            )
            self._log_message(logging.ERROR, message, {})
            return build_error_reply(message, status_code=None)

    def _pull_through_backend(self, request: Any, forward: RequestForwarder) -> RuntimeReply:
        reply = forward(request)
        name = type(request).__name__
        field = str(_VALUE_FIELD_BY_REQUEST[name])
        if reply.body is None or reply.body.get(field) is None:
            return reply
        stored_value = reply.body[field]
        if name != "GetXComSequenceSlice":
            (value,) = self._call_backend(forward, xcom_calls.load_values, request.key, [stored_value])
        elif stored_value:
            value = self._call_backend(forward, xcom_calls.load_values, request.key, stored_value)
        else:
            value = []
        return RuntimeReply({**reply.body, field: value})
