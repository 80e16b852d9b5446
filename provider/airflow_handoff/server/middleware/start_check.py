"""Check the approvals of a task when a worker starts it.

The check runs after Airflow has accepted the start, which proves that the worker's token is valid.
"""

from __future__ import annotations

import logging
from collections import Counter
from typing import Any

from airflow_handoff._schema import keys
from airflow_handoff._schema.envelopes import find_answer_event, unwrap_mapping
from airflow_handoff.compat.executors import starts_containers
from airflow_handoff.compat.versions import HAS_CLEAN_START_REJECTION
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.known_dags import KNOWN_DAGS, may_have_approvals
from airflow_handoff.server.middleware.fallback import FAILURE_MESSAGE

log = logging.getLogger(__name__)

#: The number of errors in this process after which a task of a Dag without approvals started, by type.
UNCHECKED_START_COUNTS: Counter[str] = Counter()


def check_start(exchange: Exchange) -> BufferedResponse:
    """Replace the response with 409 if the task must not start, or with 503 if that is unknown."""
    reply = exchange.response
    path = exchange.request.scope["path"]
    context = reply.parse_json() or {}
    # A task that resumes passed the check when it started, and its external job may be running.
    if context.get("next_method"):
        kwargs = context.get("next_kwargs")  # Another provider's can be encrypted text.
        is_request = isinstance(kwargs, dict) and keys.STATE in unwrap_mapping(kwargs)
        return _offer_batches(reply, context) if is_request else _check_program_default(reply, context, path)
    dag_id = (context.get("dag_run") or {}).get("dag_id")
    try:
        from airflow_handoff.server.services.tasks import starts  # This can fail with a later Airflow.

        ti_id = path.split("/")[-2]
        denial = starts.enforce_approvals(ti_id)
    except Exception as error:
        log.exception("Could not check the approvals for %s", path)
        if dag_id and not may_have_approvals([dag_id]):
            UNCHECKED_START_COUNTS[type(error).__name__] += 1
            return reply
        # The worker repeats the call, and Airflow accepts a duplicate start.
        return reply.copy_with_json({"detail": FAILURE_MESSAGE}, 503)
    if denial is None:
        return _offer_batches(reply, context) if dag_id in KNOWN_DAGS else reply
    state, reason = denial
    if HAS_CLEAN_START_REJECTION and starts_containers():
        # With any other state, the container fails, and the executor keeps it or launches another.
        # This one makes the worker log that the task was cleared, so other executors get the real state.
        state = "restarting"
    return reply.copy_with_json(
        {"detail": {"reason": "invalid_state", "message": reason, "previous_state": state}}, 409
    )


def _check_program_default(reply: BufferedResponse, context: dict[str, Any], path: str) -> BufferedResponse:
    """Replace the defaults that would overrule a user with the event of a timeout without defaults."""
    kwargs = context.get("next_kwargs")
    event = find_answer_event(kwargs)
    if not (event and event.get("timedout")):
        return reply
    try:
        from airflow_handoff.server.services.tasks import timeouts

        explanation = timeouts.explain_program_obstacle(path.split("/")[-2])
    except Exception:
        log.exception("Could not check the timeout for %s", path)
        dag_id = (context.get("dag_run") or {}).get("dag_id")
        if context["next_method"] == "execute_complete" and dag_id and not may_have_approvals([dag_id]):
            return reply  # It is probably one of the standard provider's operators.
        return reply.copy_with_json({"detail": FAILURE_MESSAGE}, 503)
    if not explanation:
        return reply
    stored_event = unwrap_mapping(unwrap_mapping(kwargs)["event"])  # This keeps its envelope.
    stored_event.clear()
    stored_event.update(error=explanation, error_type="timeout")
    return reply.copy_with_json(context)


def _offer_batches(reply: BufferedResponse, context: dict[str, Any]) -> BufferedResponse:
    """Tell the task that it can push its keys in one call. A push has no reply in which to confirm that."""
    variables = [*(context.get("variables") or ()), {"key": keys.XCom.BATCH, "value": ""}]
    return reply.copy_with_json({**context, "variables": variables})
