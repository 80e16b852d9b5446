"""Replies and errors for the requests of non-Python tasks."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._supervisor.assets import normalize_outlets
from airflow_handoff._supervisor.masking import mask_retry_reason

if TYPE_CHECKING:
    from pydantic import ValidationError

#: Writes one record to the task log: level number, text, fields.
LogWriter = Callable[[int, str, Mapping[str, Any]], None]


class RuntimeReply(NamedTuple):
    """A reply to a runtime, with either a body or an error."""

    body: dict[str, Any] | None = None
    error: dict[str, Any] | None = None


#: Sends a request to Airflow.
RequestForwarder = Callable[[Any], RuntimeReply]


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


def build_error_reply(message: str, status_code: int | None, detail: object = None) -> RuntimeReply:
    """Return an error reply in the format that Airflow uses for API server errors."""
    body: dict[str, Any] = {"status_code": status_code, "message": message}
    if detail is not None:
        body["detail"] = detail
    return RuntimeReply(error={"error": "API_SERVER_ERROR", "detail": body, "type": "ErrorResponse"})


def sanitize_request_body(body: dict[str, Any]) -> dict[str, Any]:
    """Replace values that the API server does not accept, normalize asset URIs, and mask a retry reason."""
    if "retry_reason" in body and isinstance(body["retry_reason"], str):
        body["retry_reason"] = mask_retry_reason(body["retry_reason"])
    if "rendered_map_index" in body and isinstance(body["rendered_map_index"], str):
        body["rendered_map_index"] = body["rendered_map_index"].replace("\0", "\N{REPLACEMENT CHARACTER}")
    if body.get("type") == "SucceedTask":
        normalize_outlets(body)
    if body.get("type") != "CreateHITLDetailPayload":
        return body
    return {**body, "params": body.get("params") or {}, "assigned_users": body.get("assigned_users") or []}


def convert_validation_error(error: ValidationError) -> BadRequest:
    """Return a ``BadRequest`` that describes the first problem in one line."""
    problem = error.errors(include_url=False, include_input=False)[0]
    reason = problem["msg"]
    location = ".".join(str(part) for part in problem["loc"])
    if location:
        reason = f"{location}: {reason}"
    if problem["type"].startswith("union_tag"):  # The message type is unknown.
        return BadRequest(reason, 400)
    return BadRequest(reason, 422)
