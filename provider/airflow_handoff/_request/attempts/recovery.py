"""Continue a request from what earlier attempts leave in force. ``hitl/recovery.py`` has the rules.

Recovery requires the plugin. A first attempt never loads this module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request import recording
from airflow_handoff._request.content import Content
from airflow_handoff._request.session import RequestSession
from airflow_handoff.hitl import timeouts, transitions
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.past_events import PastEvent, parse_past_event
from airflow_handoff.hitl.question import APPROVE, REJECT, Answer, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.recovery import assess_past_events, describe_overruled_users, list_user_names
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Accepted
from airflow_handoff.hitl.verdict import Approved, Counted, Rejected, Revised

#: What a timeout has chosen, for the outcomes that imply it.
_OPTIONS_BY_OUTCOME = {"approved": (APPROVE,), "auto_approved": (APPROVE,), "rejected": (REJECT,)}


class Recovered(NamedTuple):
    """A request with what earlier attempts leave in force, and the event that decides it, if one does."""

    state: RequestState
    event: dict[str, Any] | None = None


def _fetch_cleared_item_events(session: RequestSession, state: RequestState) -> list[PastEvent]:
    records = plugin_calls.fetch_cleared_item_events(session.context["ti"], state.digest)
    return [parse_past_event(record) for record in records]


def permits_rule(session: RequestSession, state: RequestState) -> bool:
    """Return whether ``approve_if`` may decide, and log why not."""
    events = assess_past_events(session.fetch_past_events(with_cleared=True), state).against_rule
    events = events or assess_past_events(_fetch_cleared_item_events(session, state), state).against_rule
    if responses := [event for event in events if event.kind != "timeout"]:
        users = join_with_and(list_user_names(responses))
        session.log.info("approve_if does not apply, because %s responded to an earlier attempt.", users)
    elif events:
        session.log.info(
            "approve_if does not apply, because the request has timed out in an earlier attempt."
        )
    return not events


def fail_if_withdrawn(session: RequestSession, state: RequestState) -> None:
    """End a request that was withdrawn from an earlier attempt."""
    withdrawal = assess_past_events(session.past_events, state).withdrawal
    if withdrawal is None:
        return
    session.log.info(
        "The request was withdrawn in try %d. Clear the task to ask again.", withdrawal.try_number
    )
    requester = withdrawal.answer.respondent or Respondent.from_value("The requester")
    recording.end_by_withdrawal(
        session, transitions.assume_notified(state, utcnow()), requester, withdrawal.answer.comment
    )


def continue_request(content: Content, state: RequestState) -> Recovered:
    """Apply the answers and the timeout of earlier attempts."""
    session = content.session
    assessment = assess_past_events(session.past_events, state)
    answers = [event for event in assessment.replies if event.kind == "answer"]
    if state.policy is None or state.kind != "approval":
        # The task has refused the other answers, or a subclass has asked again after them.
        for event in [event for event in answers if event.is_in_row]:
            if event.matches_question(state):
                session.log.info("Recovered an earlier answer from %s.", event.user_name)
                return Recovered(event.restore_state(state), event.resume_event)
            log_lost_answer(session, state, event)
    else:
        for event in answers:
            decision = evaluate_answer(content, state, event)
            is_overtaken = isinstance(decision, Approved) and event in assessment.overtaken
            if is_overtaken or not isinstance(decision, Counted):
                log_lost_answer(session, state, event, is_overtaken=is_overtaken)
                continue
            session.log.info(
                "Recovered an earlier vote: %s %s.", decision.vote.counts_for.name, decision.vote.verb
            )
            if isinstance(decision, (Approved, Rejected)) and not isinstance(decision, Revised):
                # A subclass may check the deciding answer in execute_complete.
                return Recovered(event.restore_state(state), event.resume_event)
            state = event.adopt_legacy_digest(state)
            if isinstance(decision, Revised):
                # A later answer can decide this round before it opens.
                state = session.mask_texts(content.start_next_round(state, decision))
            else:
                state = transitions.add_recovered_vote(state, decision, utcnow())
        if state.votes:
            recording.push_votes(session, state)
    if assessment.timeout is not None and _can_repeat_timeout(session, state, assessment.timeout):
        return _repeat_timeout(session, state, assessment.timeout)
    return Recovered(state)


def evaluate_answer(content: Content, state: RequestState, event: PastEvent) -> Accepted | Counted | None:
    """Evaluate a recovered answer. Return ``None`` if it is no longer valid."""
    decision = event.evaluate(state)
    if decision is None or content.check_answer(state, decision.answer):
        return None
    return None if content.find_unconfirmed_totals(state, decision.answer) else decision


def log_lost_answer(
    session: RequestSession, state: RequestState, event: PastEvent, *, is_overtaken: bool = False
) -> None:
    """Explain why a user is asked again."""
    if is_overtaken:
        reason = "it did not decide the request at the time"
    elif not event.matches_question(state):
        reason = "the question has changed since it was answered"
    elif event.lacks_values:
        reason = "its form values were not recorded"
    else:
        reason = "it is not valid with the current assignees and rules"
    session.log.warning("The earlier answer of %s does not count, because %s.", event.user_name, reason)


def get_timeout_options(state: RequestState, timeout: PastEvent) -> tuple[str, ...]:
    """Return what a recorded timeout has chosen. Its record lacks that if the task pushes no result."""
    implied_options = _OPTIONS_BY_OUTCOME.get(timeout.timeout_outcome or "")
    return timeout.answer.chosen_options or implied_options or state.defaults or ()


def _can_repeat_timeout(session: RequestSession, state: RequestState, timeout: PastEvent) -> bool:
    has_chosen = timeout.timeout_outcome != "timed_out"
    if not has_chosen and timeout.error_name is not None and _can_raise_own_error(session.context["task"]):
        session.log.info(
            "The request timed out in try %d without a decision. Asking again.", timeout.try_number
        )
        return False
    if not timeout.matches_question(state):
        changed = "the question has"
    elif has_chosen and get_timeout_options(state, timeout) != timeouts.find_timeout_action(state).options:
        changed = "on_timeout or the defaults have"
    else:
        return True
    session.log.warning(
        "The request timed out in try %d, but %s changed since. Asking again.", timeout.try_number, changed
    )
    return False


def _can_raise_own_error(task: Any) -> bool:
    """Return whether a subclass can replace ``HumanTimeout``, which is never retried, to ask again."""
    methods = (task.process_trigger_event_error, task.execute_complete)
    return any(not method.__module__.startswith("airflow_handoff.") for method in methods)


def _repeat_timeout(session: RequestSession, state: RequestState, timeout: PastEvent) -> Recovered:
    session.log.info("Recovered the timeout of try %d.", timeout.try_number)
    timed_out_at = timeout.answer.responded_at or utcnow()
    state = transitions.assume_notified(
        transitions.set_deadline(state, min(timed_out_at, utcnow())), utcnow()
    )
    if timeout.timeout_outcome == "timed_out":
        reason = f"no decision was made in try {timeout.try_number}."
        recording.end_by_timeout(session, state, reason, is_skipped=timeout.error_name is None)
    event: dict[str, Any] = {"error": "The response timeout has passed.", "error_type": "timeout"}
    if state.policy is None:  # Airflow has answered with the defaults, and a subclass expects that event.
        values = get_default_values(state.question.form)
        defaults = Answer(chosen_options=state.defaults or (), params_input=values, responded_at=timed_out_at)
        event = {**PastEvent(defaults).resume_event, "timedout": True}
    return Recovered(state, event)


def explain_overruled_users(
    session: RequestSession, state: RequestState, unprocessed: plugin_calls.UnprocessedAnswers
) -> str:
    """Return why the timeout must not apply, or an empty string if it overrules nobody."""
    # A rescheduled task begins again in the same try, and can lose that try's answers too.
    is_rescheduled = session.context.get("task_reschedule_count")
    seen_try = None if is_rescheduled else session.context["ti"].try_number
    events = [parse_past_event(record) for record in unprocessed.get("events", ())]
    objections = assess_past_events(events, state, call=session.call, seen_try=seen_try).against_timeout
    if not objections and timeouts.opened_overdue(state):
        objections = assess_past_events(_fetch_cleared_item_events(session, state), state).against_timeout
    if not objections:
        return ""
    explanation = describe_overruled_users(state, objections)
    policy = session.arguments.effective_policy
    if policy.callables.get("approve_if") or policy.fields.get("approve_if"):
        explanation += " If the question has changed, approve_if can then decide it without asking."
    return explanation


def restore_votes(content: Content, state: RequestState, votes: Sequence[Mapping[str, Any]]) -> RequestState:
    """Count the votes that the task has pushed as an XCom, as far as they are still valid."""
    for vote in votes:
        decision = evaluate_answer(content, state, parse_past_event(vote))
        if isinstance(decision, Counted):
            state = transitions.add_recovered_vote(state, decision, utcnow())
    return state
