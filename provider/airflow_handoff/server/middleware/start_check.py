"""Check the approvals of a task when a worker starts it.

The check runs after Airflow has accepted the start, which proves that the worker's token is valid.
"""

from __future__ import annotations

import logging

from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.services import starts

log = logging.getLogger(__name__)


def check_start(exchange: Exchange) -> BufferedResponse:
    """Replace the response with 409 if the task must not start, or with 503 if that is unknown."""
    reply = exchange.reply
    try:
        ti_id, context = exchange.request.scope["path"].split("/")[-2], reply.json() or {}
        # A task that resumes passed the check when it started, and its external job may be running.
        if context.get("next_method"):
            return reply
        check = starts.check_for(ti_id, (context.get("dag_run") or {}).get("dag_id"))
        denied = starts.enforce(check, ti_id) if check else None
    except Exception:
        log.exception("Could not check the approvals for %s", exchange.request.scope["path"])
        # The worker repeats the call, and Airflow accepts a duplicate start.
        return reply.with_json({"detail": "The Handoff plugin failed. Check the API server log."}, 503)
    if denied is None:
        return reply
    state, reason = denied
    return reply.with_json(
        {"detail": {"reason": "invalid_state", "message": reason, "previous_state": state}}, 409
    )
