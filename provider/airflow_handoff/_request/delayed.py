"""Postpone a timeout while an answer that arrived before the deadline is waiting in an API server."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

#: How long the task stays suspended for such an answer, whose client may be pausing between two tries.
POSTPONE_BY = timedelta(seconds=15)


def postpone_timeout(state: RequestState, ti: RuntimeTaskInstanceProtocol, log: Any) -> RequestState | None:
    """Return the state with which to suspend again, or ``None`` if the timeout applies now."""
    if not plugin_calls.has_delayed_answers(ti):
        return None
    log.info("The deadline has passed, but an answer that arrived in time is waiting to be saved.")
    return state.model_copy(update={"wakes_at": utcnow() + POSTPONE_BY})
