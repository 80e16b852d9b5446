"""Fail closed for Dags with approvals, and only for those, if a guard does not work with this Airflow.

This module must load when the guards do not, so it imports none of Airflow's models.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import AsyncIterator

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff.server.errors import ProblemResponse
from airflow_handoff.server.known_dags import ApprovalsUnknown, may_have_approvals

FAILURE_MESSAGE = "The Handoff plugin failed. Check the API server log."


async def respond_unavailable(scope: Scope, receive: Receive, send: Send) -> None:
    """Answer with 503 and the reason."""
    text = "The Handoff plugin cannot be loaded with this Airflow version. Run `handoff doctor` for details."
    await ProblemResponse(503, text)(scope, receive, send)


@contextlib.asynccontextmanager
async def report_unknown_approvals(scope: Scope, receive: Receive, send: Send) -> AsyncIterator[None]:
    """Answer with 503 if a guard in this context cannot read a Dag that may have approvals."""
    try:
        yield
    except ApprovalsUnknown:
        await ProblemResponse(503, FAILURE_MESSAGE)(scope, receive, send)


async def block_dags_with_approvals(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Answer with 503 if the path or the body names a Dag with approvals, and otherwise run *app*."""
    body = await Request(scope, receive).body()
    dag_ids = re.findall(r"/(?:api/v2/dags|execution/xcoms)/([^/]+)", scope["path"])
    # Backfills and bulk requests name Dags in the body.
    with contextlib.suppress(ValueError, RecursionError):
        json.loads(body, object_hook=lambda fields: dag_ids.append(str(fields.get("dag_id", "~"))))
    if await run_in_threadpool(may_have_approvals, set(dag_ids)):
        await respond_unavailable(scope, receive, send)
        return
    messages: list[Message] = [{"type": "http.request", "body": body}]

    async def replay_body() -> Message:
        if messages:
            return messages.pop()
        return await receive()

    await app(scope, replay_body, send)
