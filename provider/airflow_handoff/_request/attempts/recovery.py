"""Continue a request from what earlier attempts leave in force. ``hitl/recovery.py`` has the rules.

Recovery requires the plugin. A first attempt never loads this module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn, Protocol

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.hitl import timeouts, transitions
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.past_events import PastEvent, parse_past_event
from airflow_handoff.hitl.question import APPROVE, REJECT, Answer, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.recovery import assess_past_events, describe_overruled_users, list_user_names
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Accepted
from airflow_handoff.hitl.verdict import Approved, Counted, Rejected, Revised

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff.hitl.recovery import Call

#: What a timeout has chosen, for the outcomes that imply it.
_OPTIONS_BY_OUTCOME = {"approved": (APPROVE,), "auto_approved": (APPROVE,), "rejected": (REJECT,)}


class Runner(Protocol):
    """What recovery needs from ``RequestRunner``."""

    arguments: RequestArguments
    context: Context
    log: Any
    call: Call | None

    @property
    def past_events(self) -> Sequence[PastEvent]:
        """What has happened before this process started."""

    def find_answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Run the checks that only the task can make."""

    def replay_event(self, state: RequestState, event: dict[str, Any]) -> Any:
        """Process an event as if Airflow had resumed the task with it."""

    def run_revision(self, state: RequestState, verdict: Revised) -> RequestState:
        """Return the state for the next round."""

    def push_votes(self, state: RequestState) -> None:
        """Publish the votes so far."""

    def open_and_suspend(self, state: RequestState) -> NoReturn:
        """Open the request."""

    def end_by_timeout(self, state: RequestState, reason: str, *, is_skipped: bool) -> NoReturn:
        """Fail or skip the task."""

    def end_by_withdrawal(self, state: RequestState, requester: Respondent, note: str | None) -> NoReturn:
        """Fail the task."""


def fetch_past_events(runner: Runner, *, with_cleared: bool = False) -> list[PastEvent]:
    """Ask the plugin what has happened to the task's requests."""
    records = plugin_calls.fetch_past_events(
        runner.context, runner.arguments.retries, with_cleared=with_cleared
    )
    return [parse_past_event(record) for record in records]


def _fetch_cleared_item_events(runner: Runner, state: RequestState) -> list[PastEvent]:
    records = plugin_calls.fetch_cleared_item_events(runner.context["ti"], state.digest)
    return [parse_past_event(record) for record in records]


def permits_rule(runner: Runner, state: RequestState) -> bool:
    """Return whether ``approve_if`` may decide, and log why not."""
    events = assess_past_events(fetch_past_events(runner, with_cleared=True), state).against_rule
    events = events or assess_past_events(_fetch_cleared_item_events(runner, state), state).against_rule
    if responses := [event for event in events if event.kind != "timeout"]:
        users = join_with_and(list_user_names(responses))
        runner.log.info("approve_if does not apply, because %s responded to an earlier attempt.", users)
    elif events:
        runner.log.info("approve_if does not apply, because the request has timed out in an earlier attempt.")
    return not events


def fail_if_withdrawn(runner: Runner, state: RequestState) -> None:
    """End a request that was withdrawn from an earlier attempt."""
    withdrawal = assess_past_events(runner.past_events, state).withdrawal
    if withdrawal is None:
        return
    runner.log.info(
        "The request was withdrawn in try %d. Clear the task to ask again.", withdrawal.try_number
    )
    requester = withdrawal.answer.respondent or Respondent.from_value("The requester")
    runner.end_by_withdrawal(
        transitions.assume_notified(state, utcnow()), requester, withdrawal.answer.comment
    )


def continue_request(runner: Runner, state: RequestState) -> Any:
    """Apply the answers and the timeout of earlier attempts, and open the request unless they decide it."""
    assessment = assess_past_events(runner.past_events, state)
    answers = [event for event in assessment.replies if event.kind == "answer"]
    if state.policy is None or state.kind != "approval":
        # The task has refused the other answers, or a subclass has asked again after them.
        for event in [event for event in answers if event.is_in_row]:
            if event.matches_question(state):
                runner.log.info("Recovered an earlier answer from %s.", event.user_name)
                return runner.replay_event(event.restore_state(state), event.resume_event)
            log_lost_answer(runner, state, event)
    else:
        for event in answers:
            decision = evaluate_answer(runner, state, event)
            is_overtaken = isinstance(decision, Approved) and event in assessment.overtaken
            if is_overtaken or not isinstance(decision, Counted):
                log_lost_answer(runner, state, event, is_overtaken=is_overtaken)
                continue
            runner.log.info(
                "Recovered an earlier vote: %s %s.", decision.vote.counts_for.name, decision.vote.verb
            )
            if isinstance(decision, (Approved, Rejected)) and not isinstance(decision, Revised):
                # A subclass may check the deciding answer in execute_complete.
                return runner.replay_event(event.restore_state(state), event.resume_event)
            state = event.adopt_legacy_digest(state)
            if isinstance(decision, Revised):
                state = runner.run_revision(state, decision)
            else:
                state = transitions.add_recovered_vote(state, decision, utcnow())
        if state.votes:
            runner.push_votes(state)
    if assessment.timeout is not None and _can_repeat_timeout(runner, state, assessment.timeout):
        return _repeat_timeout(runner, state, assessment.timeout)
    runner.open_and_suspend(state)


def evaluate_answer(runner: Runner, state: RequestState, event: PastEvent) -> Accepted | Counted | None:
    """Evaluate a recovered answer. Return ``None`` if it is no longer valid."""
    decision = event.evaluate(state)
    if decision is None or runner.find_answer_errors(state, decision.answer):
        return None
    return decision


def log_lost_answer(
    runner: Runner, state: RequestState, event: PastEvent, *, is_overtaken: bool = False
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
    runner.log.warning("The earlier answer of %s does not count, because %s.", event.user_name, reason)


def get_timeout_options(state: RequestState, timeout: PastEvent) -> tuple[str, ...]:
    """Return what a recorded timeout has chosen. Its record lacks that if the task pushes no result."""
    implied_options = _OPTIONS_BY_OUTCOME.get(timeout.timeout_outcome or "")
    return timeout.answer.chosen_options or implied_options or state.defaults or ()


def _can_repeat_timeout(runner: Runner, state: RequestState, timeout: PastEvent) -> bool:
    has_chosen = timeout.timeout_outcome != "timed_out"
    if not has_chosen and timeout.error_name is not None and _can_raise_own_error(runner.context["task"]):
        runner.log.info(
            "The request timed out in try %d without a decision. Asking again.", timeout.try_number
        )
        return False
    if not timeout.matches_question(state):
        changed = "the question has"
    elif has_chosen and get_timeout_options(state, timeout) != timeouts.find_timeout_action(state).options:
        changed = "on_timeout or the defaults have"
    else:
        return True
    runner.log.warning(
        "The request timed out in try %d, but %s changed since. Asking again.", timeout.try_number, changed
    )
    return False


def _can_raise_own_error(task: Any) -> bool:
    """Return whether a subclass can replace ``HumanTimeout``, which is never retried, to ask again."""
    methods = (task.process_trigger_event_error, task.execute_complete)
    return any(not method.__module__.startswith("airflow_handoff.") for method in methods)


def _repeat_timeout(runner: Runner, state: RequestState, timeout: PastEvent) -> Any:
    runner.log.info("Recovered the timeout of try %d.", timeout.try_number)
    timed_out_at = timeout.answer.responded_at or utcnow()
    state = transitions.assume_notified(
        transitions.set_deadline(state, min(timed_out_at, utcnow())), utcnow()
    )
    if timeout.timeout_outcome == "timed_out":
        reason = f"no decision was made in try {timeout.try_number}."
        runner.end_by_timeout(state, reason, is_skipped=timeout.error_name is None)
    event: dict[str, Any] = {"error": "The response timeout has passed.", "error_type": "timeout"}
    if state.policy is None:  # Airflow has answered with the defaults, and a subclass expects that event.
        values = get_default_values(state.question.form)
        defaults = Answer(chosen_options=state.defaults or (), params_input=values, responded_at=timed_out_at)
        event = {**PastEvent(defaults).resume_event, "timedout": True}
    return runner.replay_event(state, event)


def explain_overruled_users(
    runner: Runner, state: RequestState, unprocessed: plugin_calls.UnprocessedAnswers
) -> str:
    """Return why the timeout must not apply, or an empty string if it overrules nobody."""
    # A rescheduled task begins again in the same try, and can lose that try's answers too.
    is_rescheduled = runner.context.get("task_reschedule_count")
    seen_try = None if is_rescheduled else runner.context["ti"].try_number
    events = [parse_past_event(record) for record in unprocessed.get("events", ())]
    objections = assess_past_events(events, state, call=runner.call, seen_try=seen_try).against_timeout
    if not objections and timeouts.opened_overdue(state):
        objections = assess_past_events(_fetch_cleared_item_events(runner, state), state).against_timeout
    if not objections:
        return ""
    explanation = describe_overruled_users(state, objections)
    policy = runner.arguments.effective_policy
    if policy.callables.get("approve_if") or policy.fields.get("approve_if"):
        explanation += " If the question has changed, approve_if can then decide it without asking."
    return explanation


def restore_votes(runner: Runner, state: RequestState, votes: Sequence[Mapping[str, Any]]) -> RequestState:
    """Count the votes that the task has pushed as an XCom, as far as they are still valid."""
    for vote in votes:
        decision = evaluate_answer(runner, state, parse_past_event(vote))
        if isinstance(decision, Counted):
            state = transitions.add_recovered_vote(state, decision, utcnow())
    return state
