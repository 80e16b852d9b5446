"""Replies, errors and secret masking for the requests of non-Python tasks."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from airflow_handoff._airflow.supervisor.assets import normalize_outlets

#: Writes one record to the task log: level number, text, fields.
Emit = Callable[[int, str, Mapping[str, Any]], None]


class Reply(NamedTuple):
    """A reply to a runtime, with either a body or an error."""

    body: dict[str, Any] | None = None
    error: dict[str, Any] | None = None


class BadRequest(Exception):
    """
    Raised when a request fails validation by Airflow's models.

    :param reason: A description of the problem.
    :param status_code: 400 for an unknown type, 422 for invalid fields.
    """

    def __init__(self, reason: str, status_code: int) -> None:
        super().__init__(reason)
        self.reason = reason
        self.status_code = status_code


def failure(message: str, status_code: int | None, detail: Any = None) -> Reply:
    """Return an error reply in the format that Airflow uses for API server errors."""
    body: dict[str, Any] = {"status_code": status_code, "message": message}
    if detail is not None:
        body["detail"] = detail
    return Reply(error={"error": "API_SERVER_ERROR", "detail": body, "type": "ErrorResponse"})


def completed(body: dict[str, Any]) -> dict[str, Any]:
    """Replace null fields that the API server does not accept, and normalize asset URIs."""
    if body.get("type") == "SucceedTask":
        normalize_outlets(body)
    if body.get("type") != "CreateHITLDetailPayload":
        return body
    return {**body, "params": body.get("params") or {}, "assigned_users": body.get("assigned_users") or []}


def refusal(error: Any) -> BadRequest:
    """Return the reason of a pydantic ``ValidationError`` as one line."""
    first = error.errors(include_url=False, include_input=False)[0]
    unknown = first["type"].startswith("union_tag")
    where = ".".join(str(part) for part in first["loc"])
    return BadRequest(f"{where}: {first['msg']}" if where else first["msg"], 400 if unknown else 422)


def mask_secrets(message: Any) -> None:
    """Mask a connection's password and the sensitive parts of a Variable or connection extra."""
    from airflow.sdk.log import mask_secret

    if type(message).__name__ == "ConnectionResult" and message.password:
        mask_secret(message.password)
    if type(message).__name__ == "VariableResult" and message.value:
        mask_secret(message.value, message.key)
    mask_structured(message, mask_secret)


def mask_structured(message: Any, mask: Callable[[Any, Any], None]) -> None:
    """
    Mask sensitive values nested in a JSON variable or connection extra.

    Airflow only masks the string as a whole.

    :param message: Airflow's model of the reply.
    :param mask: Airflow's ``mask_secret``.
    """
    name = _STRUCTURED.get(type(message).__name__)
    text = getattr(message, name) if name else None
    if not isinstance(text, str) or text[:1] not in ("{", "["):
        return
    try:
        inside = json.loads(text)
    except ValueError:
        return
    mask(inside, getattr(message, "key", None))


_STRUCTURED = {"ConnectionResult": "extra", "VariableResult": "value"}
