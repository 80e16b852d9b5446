"""Keep Airflow's own audit log API from showing what Handoff has recorded about a deleted Dag."""

from __future__ import annotations

from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import deleted_dags
from airflow_handoff.server.exchanges import BufferedResponse, buffer_response
from airflow_handoff.server.middleware.fallback import list_own_entries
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
    entries = list_own_entries(content)
    if not entries or (call.user and apiserver.may_audit_all_dags(call.user)):
        return response
    # Airflow 3.1 can list an entry more than once.
    deleted_ids = deleted_dags.filter_entries({entry["event_log_id"] for entry in entries})
    for entry in entries:
        if entry["event_log_id"] in deleted_ids:
            entry["extra"] = None
    return response.copy_with_json(content)
