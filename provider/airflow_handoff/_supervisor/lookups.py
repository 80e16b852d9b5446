"""
Look up Variables, connections and XComs for a program in the same way as for a Python task.

Airflow implements these rules in the process of a Python task, so its supervisor does not apply them.
"""

from __future__ import annotations

import functools
import json
import logging
import os
from collections.abc import Callable, Collection
from typing import Any

from airflow_handoff._supervisor.masking import mask_secrets
from airflow_handoff._supervisor.replies import LogWriter, RuntimeReply, build_error_reply
from airflow_handoff.compat.errors import AirflowSecretsBackendAccessDenied
from airflow_handoff.compat.versions import HAS_TEAM_SECRETS

_ENVIRONMENT_BACKEND = "airflow.secrets.environment_variables.EnvironmentVariablesBackend"
_CONNECTION_FIELDS = ("host", "schema", "login", "password", "port", "extra")


class Lookups:
    """
    The lookups of one task attempt.

    :param log_message: Writes to the task log.
    """

    def __init__(self, log_message: LogWriter) -> None:
        self._log_message = log_message
        #: The tasks whose results are arguments of the program.
        self.argument_tasks: Collection[str] = ()
        #: The team whose secrets take precedence over shared ones. See :func:`get_secrets_team`.
        self.team_name: str | None = None

    def answer_request(self, request: Any, forward: Callable[[Any], RuntimeReply]) -> RuntimeReply:
        """
        Handle a request.

        :param forward: Sends a request to Airflow.
        """
        name = type(request).__name__
        if name in ("GetVariable", "GetConnection"):
            return self._read_from_worker_secrets(request) or forward(request)
        reply = forward(request)
        if name != "GetXCom":
            return reply
        if request.map_index is None and _may_be_mapped(reply):
            return self._pull_mapped_xcoms(request, forward)
        return _check_reply_type(reply, "XComResult")

    def _pull_mapped_xcoms(self, request: Any, forward: Callable[[Any], RuntimeReply]) -> RuntimeReply:
        """Return the values of all instances or iterations of a task, as a Python task gets them."""
        from airflow.sdk.execution_time.comms import GetXComSequenceSlice

        fields = request.model_dump(exclude={"type", "map_index"})
        reply = forward(GetXComSequenceSlice(**fields, start=None, stop=None, step=None))
        if reply.body is None or reply.body["type"] != "XComSequenceSliceResult":
            return _check_reply_type(reply, "XComSequenceSliceResult")
        values = reply.body["root"]
        # xcom_pull unwraps a single value, but an argument is a list regardless of its length.
        is_argument = request.key == "return_value" and request.task_id in self.argument_tasks
        if not values or values == [None]:
            value = None
        elif len(values) == 1 and not is_argument:
            value = values[0]
        else:
            value = values
        return RuntimeReply({"type": "XComResult", "key": request.key, "value": value})

    @functools.cached_property
    def _backends(self) -> list[Any]:
        """The worker's secrets backend, if any, and its environment."""
        try:
            from airflow.sdk.configuration import ensure_secrets_loaded
        except ImportError:  # Airflow 3.1
            from airflow.configuration import ensure_secrets_loaded
        return list(ensure_secrets_loaded(default_backends=[_ENVIRONMENT_BACKEND]))

    @functools.cached_property
    def _other_backends(self) -> list[Any]:
        """The backends without the environment's, which reads the configuration for every lookup."""
        return [
            backend
            for backend in self._backends
            if f"{type(backend).__module__}.{type(backend).__name__}" != _ENVIRONMENT_BACKEND
        ]

    @functools.cached_property
    def _environment_names(self) -> frozenset[str]:
        return frozenset(os.environ)

    def _is_in_environment(self, request: Any) -> bool:
        if type(request).__name__ == "GetVariable":
            prefix, secret_id = "AIRFLOW_VAR_", request.key
        else:
            prefix, secret_id = "AIRFLOW_CONN_", request.conn_id
        if f"{prefix}{secret_id}".upper() in self._environment_names:
            return True
        if not self.team_name:
            return False
        return f"{prefix}_{self.team_name}___{secret_id}".upper() in self._environment_names

    def _read_from_worker_secrets(self, request: Any) -> RuntimeReply | None:
        try:
            backends = self._backends if self._is_in_environment(request) else self._other_backends
        except Exception as error:
            message = f"Cannot load the worker's secrets backend: {type(error).__name__}: {error}"
            return build_error_reply(message, status_code=None)
        for backend in backends:
            try:
                secret = _read_secret(backend, request, self.team_name)
            except Exception as error:
                # The message is omitted because it can contain a connection URI.
                problem = f"The secrets backend {type(backend).__name__} raised {type(error).__name__}"
                if isinstance(error, AirflowSecretsBackendAccessDenied):
                    return build_error_reply(problem, 403)
                self._log_message(logging.WARNING, f"{problem}. Trying the next source.", {})
                continue
            if secret is not None:
                mask_secrets(secret)
                return RuntimeReply(secret.model_dump(by_alias=True))
        return None


def get_secrets_team(dag_run: Any) -> str | None:
    """Return the team that a Python task of this Dag run would pass to the secrets backends."""
    if dag_run is None or not HAS_TEAM_SECRETS:
        return None
    team_name: str | None = dag_run.team_name
    return team_name


def _may_be_mapped(reply: RuntimeReply) -> bool:
    """Return whether a reply to ``GetXCom`` can stand for the instances or iterations of a task."""
    if reply.body is None:
        return "loop producer requires" in str(reply.error)
    if reply.body["type"] == "XComResult":
        return reply.body.get("value") is None
    return bool(reply.body["type"] == "XComSequenceSliceResult")  # From Airflow 3.5, without the backend.


def _check_reply_type(reply: RuntimeReply, expected_type: str) -> RuntimeReply:
    """Replace a reply of another type with an error, because a program would read it as a missing XCom."""
    actual_type = (reply.body or {}).get("type")
    if reply.error or actual_type in (expected_type, "ErrorResponse"):
        return reply
    message = f"Airflow replied with {actual_type} instead of {expected_type}. Upgrade Handoff."
    return build_error_reply(message, status_code=None)


def _read_secret(backend: Any, request: Any, team_name: str | None) -> Any:
    """Return Airflow's model of the reply, or None if the backend does not have the value."""
    from airflow.sdk.execution_time.comms import ConnectionResult, GetVariable, VariableResult

    if isinstance(request, GetVariable):
        value = _call_backend(backend.get_variable, team_name, key=request.key)
        if value is None:
            return None
        return VariableResult(key=request.key, value=_to_text(value))
    connection = _call_backend(backend.get_connection, team_name, conn_id=request.conn_id)
    if not connection:
        return None
    fields = {name: getattr(connection, name) for name in _CONNECTION_FIELDS}
    return ConnectionResult(conn_id=request.conn_id, conn_type=connection.conn_type or "", **fields)


def _call_backend(method: Callable[..., Any], team_name: str | None, **arguments: str) -> Any:
    if not HAS_TEAM_SECRETS:
        return method(**arguments)
    from airflow.sdk._shared.secrets_backend.base import call_secrets_backend_method

    # It omits the team for backends that do not accept one.
    return call_secrets_backend_method(method, team_name=team_name, **arguments)


def _to_text(value: object) -> str:
    """Convert a Variable to a string. Backends that read JSON or YAML files can return other types."""
    if isinstance(value, str):
        return value
    return json.dumps(value, default=str)
