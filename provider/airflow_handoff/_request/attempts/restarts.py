"""What a retry or a clear means for the users who were already asked."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._airflow.plugin_calls import LastOpening
from airflow_handoff._request import opening, suspend
from airflow_handoff._request.attempts import recovery
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EARLIER_ATTEMPTS,
    EarlierAttempts,
    EarlierDecision,
    QuestionIdentity,
    hash_subject,
)
from airflow_handoff.hitl.recovery import has_outdated_answer, list_lost_objections
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import TimeoutObstacle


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


def describe_earlier_attempts(runner: recovery.Runner, state: RequestState) -> dict[str, EarlierAttempts]:
    """Return the context from which messages say what earlier attempts leave standing."""
    ti = runner.context["ti"]
    decision = _fetch_earlier_decision(runner, state)
    events = runner.past_events or recovery.fetch_past_events(runner)
    objections = list_lost_objections(events, state, runner.call, ti.try_number)
    is_outdated = has_outdated_answer(events, state, runner.call, ti.try_number)
    return {EARLIER_ATTEMPTS: EarlierAttempts(decision, objections, is_outdated)}


def find_obstacle_before_clear(runner: recovery.Runner, state: RequestState) -> TimeoutObstacle | None:
    """Return why the timeout must not approve after a clear, or ``None`` if it may."""
    decision = _fetch_earlier_decision(runner, state)
    return decision.find_timeout_obstacle(state) if decision else None


def _fetch_earlier_decision(runner: recovery.Runner, state: RequestState) -> EarlierDecision | None:
    position = runner.call.position if runner.call else None
    question = QuestionIdentity(state.digest, hash_subject(state.question.subject), position)
    record = plugin_calls.fetch_earlier_decision(runner.context["ti"], question)
    return EarlierDecision.parse(record) if record else None
