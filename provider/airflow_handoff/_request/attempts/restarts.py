"""What a retry or a clear means for the users who were already asked."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._airflow.plugin_calls import LastOpening
from airflow_handoff._request import opening, suspend
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EARLIER_ATTEMPTS,
    EarlierAttempts,
    EarlierDecision,
    QuestionIdentity,
    hash_subject,
)
from airflow_handoff.hitl.recovery import Call, has_outdated_answer, list_lost_objections
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol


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


def find_cleared_question(last: LastOpening | None, state: RequestState) -> RequestState | None:
    """Return the open request that a clear has ended, for a task that may ask several questions.

    A retry may come back to any of them, so it cancels none.
    """
    if last is None or not (last["is_open"] and last["is_cleared"]):
        return None
    subject = last["shown"]["subject"] if last["shown"] else state.question.subject
    return state.replace_question(state.question.model_copy(update={"subject": subject}))


def describe_earlier_attempts(
    ti: RuntimeTaskInstanceProtocol, state: RequestState, events: Sequence[PastEvent], call: Call | None
) -> dict[str, EarlierAttempts]:
    """Return the context from which messages say what earlier attempts leave standing."""
    decision = fetch_earlier_decision(ti, state, call)
    objections = list_lost_objections(events, state, call, ti.try_number)
    is_outdated = has_outdated_answer(events, state, call, ti.try_number)
    return {EARLIER_ATTEMPTS: EarlierAttempts(decision, objections, is_outdated)}


def fetch_earlier_decision(
    ti: RuntimeTaskInstanceProtocol, state: RequestState, call: Call | None
) -> EarlierDecision | None:
    """Return how the request was decided before its task was cleared, if it was."""
    position = call.position if call else None
    question = QuestionIdentity(state.digest, hash_subject(state.question.subject), position)
    record = plugin_calls.fetch_earlier_decision(ti, (*question, state.held) if state.held else question)
    return EarlierDecision.parse(record) if record else None
