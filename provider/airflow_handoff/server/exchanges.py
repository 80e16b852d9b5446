"""Buffer responses from Airflow's endpoints in order to read or modify them."""

from __future__ import annotations

import gzip
import json
import logging
from collections.abc import Awaitable, Callable, Container
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

log = logging.getLogger(__name__)
ALL_STATUSES = range(1000)
_BODY_HEADERS = (b"content-type", b"content-length", b"content-encoding")


@dataclass(frozen=True)
class BufferedResponse:
    """A complete HTTP response."""

    status: int
    headers: tuple[tuple[bytes, bytes], ...]
    body: bytes = field(repr=False)

    def parse_json(self) -> Any:
        """Parse the body as JSON. Return ``None`` if it is invalid."""
        is_compressed = any(
            name.lower() == b"content-encoding" and value == b"gzip" for name, value in self.headers
        )
        try:
            body = gzip.decompress(self.body) if is_compressed else self.body
            return json.loads(body)
        except ValueError:
            return None

    def copy_with_json(self, content: Any, status: int = 0) -> BufferedResponse:
        """Return a copy with a new JSON body and, optionally, a new status."""
        body = json.dumps(content).encode()
        headers = [header for header in self.headers if header[0].lower() not in _BODY_HEADERS]
        headers += [(b"content-type", b"application/json"), (b"content-length", str(len(body)).encode())]
        return BufferedResponse(status or self.status, tuple(headers), body)

    async def send_to(self, send: Send) -> None:
        """Send it to the client."""
        await send({"type": "http.response.start", "status": self.status, "headers": list(self.headers)})
        await send({"type": "http.response.body", "body": self.body})


@dataclass(frozen=True)
class Exchange:
    """A request to an Airflow endpoint, and its response."""

    request: Request
    received_at: datetime
    request_body: bytes
    response: BufferedResponse


async def transform_response(
    transform: Callable[[Exchange], BufferedResponse],
    statuses: Container[int],
    app: ASGIApp,
    scope: Scope,
    receive: Receive,
    send: Send,
) -> None:
    """Transform *app*'s response with *transform*. If that raises, send the original response.

    :param transform: Runs in a thread, so it may block.
    :param statuses: The statuses to transform. Other responses pass through.
    """
    received_at = datetime.now(UTC)
    request_body = bytearray()

    async def receive_and_record() -> Message:
        message = await receive()
        request_body.extend(message.get("body", b""))
        return message

    async def send_transformed(response: BufferedResponse) -> None:
        try:
            exchange = Exchange(Request(scope), received_at, bytes(request_body), response)
            response = await run_in_threadpool(transform, exchange)
        except Exception:
            log.exception(
                "Could not modify the response to %s %s; sending it unchanged", scope["method"], scope["path"]
            )
        await response.send_to(send)

    await app(scope, receive_and_record, buffer_response(send_transformed, statuses, send))


def parse_json_object(body: bytes) -> dict[str, Any]:
    """Return the fields in the body of a request, or none if it is invalid. Airflow reports that."""
    try:
        content = json.loads(body)
    except (ValueError, RecursionError):
        return {}
    return content if isinstance(content, dict) else {}


def replay_body(body: bytes, request: Request) -> Receive:
    """Return a ``receive`` that delivers *body* in place of the body that was read from *request*."""
    messages: list[Message] = [{"type": "http.request", "body": body}]

    async def receive() -> Message:
        if messages:
            return messages.pop()
        return await request.receive()

    return receive


def buffer_response(
    on_response: Callable[[BufferedResponse], Awaitable[None]],
    statuses: Container[int] = ALL_STATUSES,
    send: Send | None = None,
) -> Send:
    """Return a replacement for *send* that passes complete responses of these *statuses* to *on_response*."""
    start: Message | None = None
    body = bytearray()

    async def buffer_message(message: Message) -> None:
        nonlocal start
        if message["type"] == "http.response.start" and message["status"] in statuses:
            start = message
        elif start is None:
            assert send is not None  # noqa: S101 - send is omitted only if every status is buffered
            await send(message)
        else:
            body.extend(message.get("body", b""))
            if not message.get("more_body", False):
                headers = tuple((bytes(name), bytes(value)) for name, value in start.get("headers", ()))
                await on_response(BufferedResponse(start["status"], headers, bytes(body)))

    return buffer_message
