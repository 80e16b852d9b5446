"""Exceptions raised by the client. Each class defines the exit code that the CLI uses for it."""

from __future__ import annotations

from typing import Any, ClassVar

from airflow_handoff.exceptions import HandoffError


class ClientError(HandoffError):
    """Base class for client exceptions.

    :param detail: A human-readable message.
    :param status: The HTTP status, or ``None`` if there was no response.
    :param body: The decoded response body.
    :param retry_after: The retry delay that the server requested, in seconds.
    """

    exit_code: ClassVar[int] = 1

    def __init__(
        self,
        detail: str,
        *,
        status: int | None = None,
        body: Any = None,
        retry_after: float | None = None,
    ) -> None:
        super().__init__(detail)
        self.detail = detail
        self.status = status
        self.body = body
        self.retry_after = retry_after


class AnswerRejected(ClientError):
    """The answer is invalid (400, 422). The request is still open."""

    exit_code = 1


class InvalidUse(ClientError):
    """An argument, such as the URL, token or request name, is missing or malformed."""

    exit_code = 2


class NotAuthenticated(ClientError):
    """The caller is not authenticated (401)."""

    exit_code = 3


class NotAllowed(ClientError):
    """The caller does not have permission to view or answer the request (403)."""

    exit_code = 3


class RequestNotFound(ClientError):
    """There is no such Dag, run, task, request or key (404)."""

    exit_code = 4


class NotOpen(ClientError):
    """The request was already answered, is no longer pending, or has changed (409)."""

    exit_code = 5


class NotSettled(ClientError):
    """The task is not ready for an answer (425), or the caller is rate limited (429).

    :param retry_after: Seconds to wait before retrying.
    """

    exit_code = 6
    retry_after: float

    def __init__(self, detail: str, *, retry_after: float = 1.0, status: int = 425, body: Any = None) -> None:
        super().__init__(detail, status=status, body=body, retry_after=retry_after)


class ServerUnreachable(ClientError):
    """The connection failed or timed out, or the server returned an error (5xx)."""

    exit_code = 7


class WaitTimedOut(ClientError):
    """Raised by ``wait()`` if the Dag run does not finish within the timeout."""

    exit_code = 8


class RunFailed(ClientError):
    """Raised by ``wait()`` if the Dag run fails.

    :param code: ``HumanRejected``, ``HumanTimeout``, or ``None`` for any other cause.
    """

    exit_code = 9

    def __init__(self, run_id: str, code: str | None, body: Any = None) -> None:
        suffix = f": {code}" if code else "."
        super().__init__(f"Run {run_id} failed{suffix}", body=body)
        self.run_id = run_id
        self.code = code


class RunInterrupted(ClientError):
    """Raised by ``wait()`` when the Dag run is waiting for human input.

    :param run_id: The run ID.
    :param approval_key: The key of the first pending request. Answer it, then call ``wait()`` again.
    :param interrupts: All pending requests of the run.
    """

    exit_code = 10

    def __init__(self, run_id: str, approval_key: str, interrupts: list[dict[str, Any]]) -> None:
        super().__init__(f"Run {run_id} is waiting for an answer to {approval_key!r}.")
        self.run_id = run_id
        self.approval_key = approval_key
        self.interrupts = interrupts
