"""Call Airflow's REST API in-process with the caller's credentials."""

from __future__ import annotations

import asyncio
import json
import logging
import threading
from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import quote, urlencode

from starlette.types import ASGIApp, Message, Scope

from airflow_handoff.server.exchanges import BufferedResponse, buffer_response
from airflow_handoff.server.scope import VALIDATED_KEY

if TYPE_CHECKING:
    from airflow_handoff._store.records import TaskKey

log = logging.getLogger(__name__)
T = TypeVar("T")

#: The headers that describe the caller's body or the response that it wants. All others are forwarded,
#: because an auth manager can identify the user by any header that a proxy sets.
_DROPPED_HEADER_PREFIXES = (b"accept", b"content-", b"expect", b"if-", b"range", b"transfer-encoding")


def build_task_instance_path(task_key: TaskKey) -> list[str]:
    """Return the segments of a task instance's path in Airflow's REST API."""
    run_path = ["dags", task_key.dag_id, "dagRuns", task_key.run_id]
    return [*run_path, "taskInstances", task_key.task_id, str(task_key.map_index)]


@dataclass(frozen=True)
class AirflowClient:
    """Calls Airflow's REST API with the credentials of an incoming HTTP request."""

    app: ASGIApp
    scope: Scope = field(repr=False)

    @property
    def root_path(self) -> str:
        """The path of ``[api] base_url``."""
        return str(self.scope.get("root_path", ""))

    async def call_api(
        self,
        *path: str,
        query: Mapping[str, str] | Sequence[tuple[str, str]] = (),
        patch: Mapping[str, Any] | None = None,
        post: Mapping[str, Any] | None = None,
        in_second_loop: bool = False,
    ) -> BufferedResponse:
        """Send a GET below ``/api/v2`` as the caller, or a PATCH or a POST that has already been validated.

        :param in_second_loop: Whether to use a separate event loop, because the call may block its loop.
        """
        method, content = ("POST", post) if post else ("PATCH", patch)
        body = b"" if content is None else json.dumps(content).encode()
        headers = [
            header
            for header in self.scope["headers"]
            if not header[0].lower().startswith(_DROPPED_HEADER_PREFIXES)
        ]
        headers.append((b"accept", b"application/json"))
        if body:
            headers.append((b"content-type", b"application/json"))
            headers.append((b"content-length", str(len(body)).encode()))
        full_path = "/".join([f"{self.root_path}/api/v2", *path])
        scope = {
            **self.scope,
            "method": method if body else "GET",
            "path": full_path,
            "raw_path": quote(full_path, safe="/~:@!$&'()*+,;=").encode(),
            "query_string": urlencode(query).encode(),
            "headers": headers,
            VALIDATED_KEY: bool(body),
        }
        if in_second_loop:
            return await run_in_second_loop(self._call_app(scope, body))
        return await self._call_app(scope, body)

    async def _call_app(self, scope: Scope, body: bytes) -> BufferedResponse:
        requests = [{"type": "http.request", "body": body}]
        response = BufferedResponse(500, (), b"")
        complete = asyncio.Event()

        async def receive() -> Message:
            if requests:
                return requests.pop()
            # A disconnect before the end would cancel a streamed response.
            await complete.wait()
            return {"type": "http.disconnect"}

        async def store_response(reply: BufferedResponse) -> None:
            nonlocal response
            response = reply
            complete.set()

        try:
            await self.app(scope, receive, buffer_response(store_response))
        except Exception:
            log.exception("Internal call to Airflow's API failed: %s %s", scope["method"], scope["path"])
            return BufferedResponse(500, (), b"")
        return response


_loop_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


async def run_in_second_loop(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run *coroutine* in a second event loop, with the caller's context variables.

    Up to Airflow 3.3, audit log entries are committed on the event loop. On SQLite, the commit can wait for
    another request's transaction that needs the same loop to finish, which deadlocks until one times out.
    """
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, _get_second_loop()))


def _get_second_loop() -> asyncio.AbstractEventLoop:
    global _loop
    with _loop_lock:
        if _loop is None or _loop.is_closed():
            _loop = asyncio.new_event_loop()
            threading.Thread(target=_loop.run_forever, name="handoff-apart", daemon=True).start()
        return _loop
