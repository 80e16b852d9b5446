"""What a retry or a clear means for the users who were already asked."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._airflow.plugin_calls import LastOpening
from airflow_handoff._request import opening, suspend
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.state import RequestState


def cancels_open_request(last: LastOpening | None, state: RequestState, events: Sequence[PastEvent]) -> bool:
    """Return whether beginning again with *state* ends a request that was still open.

    A retry that asks the same question continues its request. Without the plugin, it recovers no votes.
    """
    if last is None:
        return state.try_number > 1
    if not last["is_open"]:
        return False
    if last["is_cleared"]:
        return True
    responses = [event for event in events if not event.is_cleared]
    if any(event.kind == "withdrawal" or event.matches_question(state) for event in responses):
        return False
    has_lost_response = any(event.try_number == last["try_number"] for event in responses)
    if has_lost_response or (state.policy is opening.APPROVED_BY_RULE and not responses):
        return True
    question = state.question
    body = suspend.render_row_body(state)
    return last["shown"] != {"subject": question.subject, "body": body, "options": list(question.options)}
