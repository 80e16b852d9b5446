"""Fail closed for Dags with approvals, and only for those, if a guard does not work with this Airflow.

This module must load when the guards do not, so it imports none of Airflow's models.
"""

from __future__ import annotations

import contextlib
import json
import logging
import re
from collections.abc import Collection

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff._store.sql import iter_serialized_dags
from airflow_handoff.hitl.guards.graph import mentions_approvals
from airflow_handoff.server.errors import ProblemResponse
from airflow_handoff.server.known_dags import KNOWN_DAGS

log = logging.getLogger(__name__)


async def respond_unavailable(scope: Scope, receive: Receive, send: Send) -> None:
    """Answer with 503 and the reason."""
    text = "The Handoff plugin cannot be loaded with this Airflow version. Run `handoff doctor` for details."
    await ProblemResponse(503, text)(scope, receive, send)


def may_have_approvals(dag_ids: Collection[str]) -> bool:
    """Return whether any version of these Dags has a Handoff HITL task, or that cannot be ruled out."""
    if not KNOWN_DAGS.isdisjoint(dag_ids):  # Their serialized versions may have been deleted.
        return True
    try:
        return any(map(mentions_approvals, iter_serialized_dags(dag_ids)))
    except Exception:
        log.exception("Could not read the Dags %s", dag_ids)
        return True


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
