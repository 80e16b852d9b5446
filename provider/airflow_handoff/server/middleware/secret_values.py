"""Mask the responses of Airflow that have what an XCom would hold.

Airflow shows the task state store to readers of task instances, and form values to readers of requests.
"""

from __future__ import annotations

from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff.server.exchanges import BufferedResponse, buffer_response
from airflow_handoff.server.middleware.fallback import list_hitl_details
from airflow_handoff.server.middleware.guarded_call import GuardedCall
from airflow_handoff.server.services.secret_values import Reader


async def serve_masked(app: ASGIApp, dag_id: str | None, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, and mask its response.

    :param dag_id: The Dag whose task state store is read, or ``None`` for HITL details.
    """
    call = GuardedCall(scope)
    reader = Reader(lambda: call.user)

    def mask_response(response: BufferedResponse) -> BufferedResponse:
        content = response.parse_json()
        if not isinstance(content, dict):
            return response
        if dag_id is None:
            is_masked = reader.mask_hitl_details(list_hitl_details(content))
        else:
            is_masked = reader.mask_results(dag_id, content)
        return response.copy_with_json(content) if is_masked else response

    async def send_masked(response: BufferedResponse) -> None:
        response = await run_in_threadpool(mask_response, response)
        await response.send_to(send)

    await app(scope, receive, buffer_response(send_masked, {200}, send))
