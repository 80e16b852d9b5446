"""The SDK's exceptions. An exception that the task function does not catch fails the try."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class SdkError(Exception):
    """The base class of the SDK's errors."""


class WireError(SdkError):
    """The data is not valid MessagePack, or violates the wire protocol."""


class ConnectionLost(SdkError):
    """The supervisor closed its end of the channel."""


class BindingError(SdkError, TypeError):
    """The task's arguments do not match the function's parameters."""


class NotJsonSafe(SdkError, TypeError):
    """A value is not JSON-compatible, so Airflow would not accept it.

    :param path: the location of the invalid part. ``$`` is the value itself.
    """

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path} {reason}")
        self.path = path


class SupervisorError(SdkError):
    """The supervisor returned an error response.

    :param error: Airflow's error code, such as ``VARIABLE_NOT_FOUND``.
    :param detail: the details from Airflow.
    :param request: the type of the request.
    """

    def __init__(self, error: str, detail: dict[str, Any] | None, request: str) -> None:
        super().__init__(f"{request} failed: {error}" + (f" {detail}" if detail else ""))
        self.error = error
        self.detail = detail or {}
        self.request = request


class NotFound(SupervisorError, LookupError):
    """The requested object does not exist."""


class ApiServerError(SupervisorError):
    """The API server returned an error. ``detail["status_code"]`` is the HTTP status."""


class TriggerFailed(SdkError):
    """The trigger of a deferred task failed or timed out."""


class HumanTimeout(SdkError):
    """A human-in-the-loop request without defaults timed out."""


def supervisor_error(body: Any, request: str) -> SupervisorError:
    """Return the exception for an ``ErrorResponse``, which may be malformed."""
    if not isinstance(body, dict):
        body = {"detail": {"message": str(body)}}
    code = str(body.get("error") or "GENERIC_ERROR")
    kind = SupervisorError
    if code.endswith("_NOT_FOUND"):
        kind = NotFound
    elif code == "API_SERVER_ERROR":
        kind = ApiServerError
    return kind(code, body.get("detail"), request)


class Terminated(BaseException):
    """Raised in the main thread after SIGTERM, so that ``finally`` blocks and context managers clean up."""
