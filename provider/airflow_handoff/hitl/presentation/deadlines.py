"""Describe what happens to a request at its deadline."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import TimeoutObstacle, find_timeout_action, find_timeout_obstacle
from airflow_handoff.hitl.validation import Accepted, validate_defaults

_EFFECT_BY_OBSTACLE = {
    "objection": "the request expires, because an earlier answer was not saved",
    "rejected_before": "the request expires, because the same request was rejected before",
    "corrected_before": "the request expires, because the same request was corrected before",
    "rejected_draft": "the request expires, because the same draft was rejected in an earlier round",
    "unannounced": "the request expires, because no user could be notified",
}


def describe_timeout(
    state: RequestState,
    deadline: datetime | None,
    *,
    has_objection: bool = False,
    before_clear: TimeoutObstacle | None = None,
) -> str:
    """Return a sentence to show after the deadline, or nothing if there is none.

    :param deadline: The response deadline, or the timeout of the Dag run if that is earlier.
    :param has_objection: See :func:`find_timeout_obstacle`, also for *before_clear*.
    """
    if deadline is None or state.callback is not None:
        return ""
    if deadline != state.deadline:
        return _format_sentence("the whole process fails")
    if obstacle := find_timeout_obstacle(state, has_objection=has_objection, before_clear=before_clear):
        return _format_sentence(_EFFECT_BY_OBSTACLE[obstacle])
    action = find_timeout_action(state)
    if action.uses_defaults:
        is_valid = action.options and isinstance(validate_defaults(state), Accepted)
        return describe_timeout_defaults(action.options if is_valid else None)
    if action.state:
        return _format_sentence(
            "this step is skipped" if action.state == "skipped" else "the request expires"
        )
    return _format_sentence(f"the request is {'approved automatically' if action.approves else 'rejected'}")


def describe_timeout_defaults(defaults: Sequence[str] | None) -> str:
    """Return the sentence for a request that has no policy."""
    if not defaults:  # The task usually fails, but a function that calls `ask()` may continue.
        return _format_sentence("the request expires")
    names = join_with_and([f"“{option}”" for option in defaults])
    verb = "is" if len(defaults) == 1 else "are"
    return _format_sentence(f"{names} {verb} chosen automatically")


def _format_sentence(action: str) -> str:
    return f"If there is no decision by then, {action}."
