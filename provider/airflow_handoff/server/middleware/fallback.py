"""Fail closed for Dags with approvals, and only for those, if a guard does not work with this Airflow.

This module must load when the guards do not, so it imports none of Airflow's models.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import AsyncIterator
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._schema.keys import SERVED_ANSWER_PREFIXES, Event
from airflow_handoff.server.errors import ProblemResponse
from airflow_handoff.server.exchanges import BufferedResponse, buffer_response, replay_body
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


async def withhold_dags_with_approvals(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, and answer with 503 instead if its response has a request of a Dag with approvals."""

    async def send_unless_withheld(response: BufferedResponse) -> None:
        dag_ids = {detail["task_instance"]["dag_id"] for detail in list_hitl_details(response.parse_json())}
        if await run_in_threadpool(may_have_approvals, dag_ids):
            await respond_unavailable(scope, receive, send)
        else:
            await response.send_to(send)

    await app(scope, receive, buffer_response(send_unless_withheld, {200}, send))


def list_hitl_details(content: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the requests in a response of Airflow that has one, a list of them, or a list of Dags."""
    if "dags" in content:
        return [detail for dag in content["dags"] for detail in dag["pending_actions"]]
    details: list[dict[str, Any]] = content.get("hitl_details", [content])
    return details


async def withhold_entry_details(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, and remove the details of all of Handoff's audit log entries about Dags."""

    async def send_without_details(response: BufferedResponse) -> None:
        content = response.parse_json()
        for entry in list_own_entries(content):
            entry["extra"] = None
        await response.copy_with_json(content).send_to(send)

    await app(scope, receive, buffer_response(send_without_details, {200}, send))


def list_own_entries(content: dict[str, Any]) -> list[dict[str, Any]]:
    """Return Handoff's entries about Dags in a response of Airflow that has one entry, or a list of them."""
    return [entry for entry in content.get("event_logs", [content]) if entry["dag_id"] and _is_own(entry)]


def _is_own(entry: dict[str, Any]) -> bool:
    event: str = entry["event"]
    if event == Event.AIRFLOW_ANSWER:
        return str(entry["extra"]).startswith(SERVED_ANSWER_PREFIXES)
    return event.startswith(Event.PREFIX)


async def block_dags_with_approvals(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Answer with 503 if the path or the body names a Dag with approvals, and otherwise run *app*."""
    request = Request(scope, receive)
    body = await request.body()
    dag_ids = re.findall(r"/(?:api/v2/dags|execution/xcoms)/([^/]+)", scope["path"])
    # Backfills and bulk requests name Dags in the body.
    with contextlib.suppress(ValueError, RecursionError):
        json.loads(body, object_hook=lambda fields: dag_ids.append(str(fields.get("dag_id", "~"))))
    if await run_in_threadpool(may_have_approvals, set(dag_ids)):
        await respond_unavailable(scope, receive, send)
        return
    await app(scope, replay_body(body, request), send)
