"""Limits that keep one caller from using up the API server: size, rate, and concurrent writes."""

from __future__ import annotations

import asyncio
import threading
import time
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff._store.cache import LruCache
from airflow_handoff.hitl.files import MB, OBJECT_LIMITS, format_size
from airflow_handoff.server.errors import ProblemResponse

#: Allows 64 KiB of form input plus a comment, even if the client escapes characters.
MAX_BODY_BYTES = 256 * 1024
#: Tokens in a full bucket, and seconds until one is refilled.
BUCKET_TOKENS = 30
REFILL_SECONDS = 2.0
#: Callers with a bucket; the least recent one is dropped first.
MAX_CALLERS = 4_096
#: No endpoint can allow more than a form with files.
MAX_UPLOAD_BODY_BYTES = OBJECT_LIMITS.total_bytes + MAX_BODY_BYTES
_TOO_LARGE_MESSAGE = f"The request body must not exceed {format_size(MAX_BODY_BYTES)}."
TOO_LARGE_UPLOAD_MESSAGE = (
    f"Nothing was saved, because a file can have {OBJECT_LIMITS.file_bytes // MB} MB at most, and the files "
    f"of an answer {OBJECT_LIMITS.total_bytes // MB} MB."
)
#: A client that has changed its network never closes its connection.
MAX_SILENCE_SECONDS = 30.0
_SILENT_MESSAGE = "Nothing was saved, because the connection was interrupted. Send it again."
_LIMIT_KEY = "airflow_handoff.body_limit"
#: Otherwise the server would go on receiving a body only to discard it.
_CLOSE_HEADERS = {"connection": "close"}


@dataclass
class _BodyLimit:
    max_bytes: int = MAX_BODY_BYTES
    message: str = _TOO_LARGE_MESSAGE


def set_body_limit(scope: Scope, max_bytes: int, message: str) -> None:
    """Replace the limit for the body of a request. Only call this for a user who may upload files."""
    limit: _BodyLimit = scope[_LIMIT_KEY]
    limit.max_bytes = max_bytes
    limit.message = message


def _may_have_files(scope: Scope) -> bool:
    """Return whether the endpoint decides how large the body may be."""
    is_multipart = dict(scope["headers"]).get(b"content-type", b"").startswith(b"multipart/form-data")
    return bool(is_multipart or scope["path"].endswith(("/uploads", "/file")))


class RequestLimitsMiddleware:
    """Blocks oversized and stalled bodies, and URLs with a NUL character, which databases cannot handle."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle an ASGI connection."""
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return
        if "\0" in scope["path"] or b"%00" in scope.get("query_string", b""):
            await ProblemResponse(400, "The URL contains a NUL character.")(scope, receive, send)
            return
        length = dict(scope["headers"]).get(b"content-length", b"0")
        ceiling = _BodyLimit()
        if _may_have_files(scope):
            ceiling = _BodyLimit(MAX_UPLOAD_BODY_BYTES, TOO_LARGE_UPLOAD_MESSAGE)
        if not length.isdigit() or int(length) > ceiling.max_bytes:
            response = ProblemResponse(413, ceiling.message)
            if length.isdigit() and int(length) > MAX_UPLOAD_BODY_BYTES:
                response.headers.update(_CLOSE_HEADERS)
            await response(scope, receive, send)
            return
        limit = scope[_LIMIT_KEY] = _BodyLimit()
        received_bytes = 0
        is_complete = False

        async def receive_within_limit() -> Message:
            nonlocal received_bytes, is_complete
            if int(length) > limit.max_bytes:
                raise HTTPException(413, limit.message)
            try:
                # After the body, a response may wait here for the client to disconnect.
                async with asyncio.timeout(None if is_complete else MAX_SILENCE_SECONDS):
                    message = await receive()
            except TimeoutError:
                raise HTTPException(408, _SILENT_MESSAGE, _CLOSE_HEADERS) from None
            is_complete = not message.get("more_body")
            received_bytes += len(message.get("body", b""))
            if received_bytes > limit.max_bytes:
                raise HTTPException(413, limit.message, _CLOSE_HEADERS)
            return message

        await self.app(scope, receive_within_limit, send)


class RateLimiter:
    """A token bucket for each caller."""

    def __init__(self) -> None:
        #: The remaining tokens of each caller, and when they were counted.
        self._buckets: LruCache[str, tuple[float, float]] = LruCache(MAX_CALLERS)
        self._lock = threading.Lock()

    def take_token(self, caller: str) -> float:
        """Take one token and return 0, or return the seconds until there is one."""
        with self._lock:
            now = time.monotonic()
            tokens, counted_at = self._buckets.get(caller) or (float(BUCKET_TOKENS), now)
            tokens = min(float(BUCKET_TOKENS), tokens + (now - counted_at) / REFILL_SECONDS)
            if tokens < 1:
                self._buckets.put(caller, (tokens, now))
                return (1 - tokens) * REFILL_SECONDS
            self._buckets.put(caller, (tokens - 1, now))
            return 0.0


class WriteLimiter:
    """Limits concurrent writes.

    It has one semaphore for each event loop: an ``asyncio.Semaphore`` belongs to the first loop that waits.
    """

    def __init__(self, max_concurrent: int = 1) -> None:
        self.max_concurrent = max_concurrent
        self._semaphores: WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Semaphore] = (
            WeakKeyDictionary()
        )

    def _get_semaphore(self) -> asyncio.Semaphore:
        return self._semaphores.setdefault(asyncio.get_running_loop(), asyncio.Semaphore(self.max_concurrent))

    async def __aenter__(self) -> None:
        await self._get_semaphore().acquire()

    async def __aexit__(self, *_error: object) -> None:
        self._get_semaphore().release()
