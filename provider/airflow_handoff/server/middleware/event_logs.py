"""Keep Airflow's own audit log API from showing what Handoff has recorded about a deleted Dag."""

from __future__ import annotations

from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import deleted_dags
from airflow_handoff.server.exchanges import BufferedResponse, buffer_response
from airflow_handoff.server.middleware.guarded_call import GuardedCall


async def serve_event_logs(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, and remove the details of those entries, unless the user may audit all Dags."""
    call = GuardedCall(scope)

    async def send_masked(response: BufferedResponse) -> None:
        response = await run_in_threadpool(_remove_details, response, call)
        await response.send_to(send)

    await app(scope, receive, buffer_response(send_masked, {200}, send))


def _remove_details(response: BufferedResponse, call: GuardedCall) -> BufferedResponse:
    content = response.parse_json()
    entries_by_id = {
        entry["event_log_id"]: entry
        for entry in content.get("event_logs", [content])
        if entry["dag_id"] and entry["event"].startswith((deleted_dags.EVENT_PREFIX, Event.AIRFLOW_ANSWER))
    }
    if not entries_by_id or (call.user and apiserver.may_audit_all_dags(call.user)):
        return response
    for entry_id in deleted_dags.filter_own_entries(entries_by_id):
        entries_by_id[entry_id]["extra"] = None
    return response.copy_with_json(content)
