"""Add the options of a stub to the reply that starts it, which saves its worker a call."""

from __future__ import annotations

import json
import logging

from airflow_handoff._schema.keys import Call
from airflow_handoff._supervisor.limits import read_task_options
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.middleware.start_check import check_start

log = logging.getLogger(__name__)


def check_start_and_add_options(exchange: Exchange) -> BufferedResponse:
    """Check the start, and list the options among the variables of a task that may start."""
    reply = check_start(exchange)
    if reply.status != 200:
        return reply
    ti_id = exchange.request.scope["path"].split("/")[-2]
    try:
        options = json.dumps(read_task_options(ti_id)._asdict())
    except Exception:  # The worker then asks for them, and the reply must keep what the check has changed.
        log.exception("Could not read the options of %s", ti_id)
        return reply
    context = reply.parse_json()
    variables = [*(context.get("variables") or ()), {"key": Call.TASK_DETAILS, "value": options}]
    return reply.copy_with_json({**context, "variables": variables})
