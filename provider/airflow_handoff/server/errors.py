"""API errors and their JSON responses."""

from __future__ import annotations

import inspect
import json
import logging
from collections.abc import Callable
from typing import Any

from fastapi import FastAPI
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from sqlalchemy import exc

from airflow_handoff.exceptions import HandoffError

log = logging.getLogger(__name__)

#: The default error code for each HTTP status.
_DEFAULT_ERROR_CODES = {
    400: "invalid",
    403: "forbidden",
    404: "unknown",
    409: "closed",
    425: "busy",
    429: "too_many",
}


class ApiError(HandoffError):
    """An error to report to the caller, as JSON in the API or as a message on a page.

    :param status: The HTTP status.
    :param detail: The error message.
    :param extra_fields: Additional fields for the response body.
    :param retry_after: Seconds after which the caller may retry.
    :param code: A stable error code for metrics and traces.
    """

    def __init__(
        self,
        status: int,
        detail: str,
        *,
        retry_after: int | None = None,
        code: str | None = None,
        **extra_fields: Any,
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.code = code or _DEFAULT_ERROR_CODES.get(status, "airflow")
        self.detail = detail
        self.extra_fields = extra_fields
        self.retry_after = retry_after


class ProblemResponse(JSONResponse):
    """A JSON error response. It is ASCII because it may echo unpaired surrogates from the input."""

    def __init__(self, status: int, detail: Any, retry_after: int | None = None, **extra_fields: Any) -> None:
        headers = {} if retry_after is None else {"Retry-After": str(retry_after)}
        super().__init__({"detail": detail, **extra_fields}, status, headers)

    @classmethod
    def from_error(cls, error: ApiError) -> ProblemResponse:
        """Build the response for an error."""
        return cls(error.status, error.detail, error.retry_after, **error.extra_fields)

    def render(self, content: Any) -> bytes:
        """Encode the body."""
        return json.dumps(content).encode()


def register_error_handlers(app: FastAPI) -> None:
    """Register handlers that convert Handoff's errors to JSON responses."""
    app.add_exception_handler(ApiError, _handle_api_error)
    app.add_exception_handler(HandoffError, _handle_unreadable_request)
    app.add_exception_handler(RequestValidationError, _handle_invalid_input)
    register_database_error_handlers(app, _handle_api_error)


def register_database_error_handlers(app: FastAPI, respond: Callable[[Any, ApiError], Any]) -> None:
    """Report an unreachable or overloaded database as 503, through the handler for :class:`ApiError`."""

    async def handle_unavailable(request: Any, error: Exception) -> Any:
        log.error("The metadata database is unavailable: %s", getattr(error, "orig", error))
        text = "Airflow's database is unavailable. Try again in a few seconds."
        response = respond(request, ApiError(503, text, retry_after=5, code="database"))
        if inspect.isawaitable(response):
            return await response
        return response

    # asyncpg raises a plain ConnectionError.
    for error_class in (exc.OperationalError, exc.InterfaceError, exc.TimeoutError, ConnectionError):
        app.add_exception_handler(error_class, handle_unavailable)


async def _handle_api_error(_request: object, error: Any) -> ProblemResponse:
    return ProblemResponse.from_error(error)


async def _handle_invalid_input(_request: object, error: Any) -> ProblemResponse:
    # Omit the input, which may be large or contain non-JSON values such as NaN.
    problems = [{name: problem[name] for name in ("type", "loc", "msg")} for problem in error.errors()]
    return ProblemResponse(422, problems)


async def _handle_unreadable_request(_request: object, error: Exception) -> ProblemResponse:
    log.error("Could not load a request: %s", error)
    return ProblemResponse(503, str(error))
