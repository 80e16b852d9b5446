"""Describe what happens to a request at its deadline."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import would_approve_unannounced
from airflow_handoff.hitl.validation import Accepted, validate_defaults

_ACTIONS = {
    "fail": "the task fails",
    "skip": "the task is skipped",
    "reject": "the request is rejected",
    "auto_approve": "the request is approved automatically",
}


def describe_timeout(state: RequestState, deadline: datetime | None) -> str:
    """Return a sentence to show after the deadline, or nothing if there is none.

    :param deadline: The response deadline, or the timeout of the Dag run if that is earlier.
    """
    if deadline is None or state.callback is not None:
        return ""
    if deadline != state.deadline:
        return _format_sentence("the Dag run fails")
    if would_approve_unannounced(state):
        return _format_sentence("the task fails, because no user could be notified")
    if state.policy is not None and state.policy.on_timeout in _ACTIONS:
        return _format_sentence(_ACTIONS[state.policy.on_timeout])
    if isinstance(validate_defaults(state), Accepted):
        return describe_timeout_defaults(state.defaults)
    return describe_timeout_defaults(defaults=None)


def describe_timeout_defaults(defaults: Sequence[str] | None) -> str:
    """Return the sentence for a request that has no policy."""
    if not defaults:  # The task usually fails, but a function that calls `ask()` may continue.
        return _format_sentence("the request expires")
    names = join_with_and([f"“{option}”" for option in defaults])
    verb = "is" if len(defaults) == 1 else "are"
    return _format_sentence(f"{names} {verb} chosen automatically")


def _format_sentence(action: str) -> str:
    return f"If there is no decision by then, {action}."
