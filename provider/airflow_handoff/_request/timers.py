"""Handle the reminders, escalations and timeout of a request."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._request import outcomes, telemetry
from airflow_handoff._request.outcomes import (
    Decided,
    HumanTimeout,
)
from airflow_handoff.compat.errors import AirflowSkipException
from airflow_handoff.hitl.approvers import at_level
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import (
    LOOK_UP,
    NOTIFY,
    RequestState,
)
from airflow_handoff.hitl.verdict import (
    Accepted,
    Escalate,
    Refused,
    Remind,
    RetryNotifications,
    TimedOut,
    after,
    decide,
    validate_defaults,
)
from airflow_handoff.hitl.votes import progress

if TYPE_CHECKING:
    from airflow_handoff._request.runner import RequestRunner


def on_timer(run: RequestRunner, state: RequestState, event: Mapping[str, Any]) -> Decided:
    """Handle a reminder, escalation or timeout without overwriting an answer."""
    extra = run.task.hitl_summary_extra
    if state.callback is not None and state.deadline is not None and state.deadline > utcnow():
        # A progress update extended the deadline.
        run.log_progress(state)
        extra.pop("error_type", None)
        run.ask(state.model_copy(update={"progress": ()}), notifiers=(), write=False)
    # The timer has fired, even if this worker's clock is behind.
    now = max(utcnow(), state.wakes_at or utcnow())
    decided = RetryNotifications() if event.get(NOTIFY) else decide(state, None, now)
    if state.policy is None and not isinstance(decided, RetryNotifications):
        return take_defaults(run, state, event)
    if event.get(LOOK_UP):
        run.log.info("An unassigned user tried to answer. Resolving the assignees again.")
        extra.pop("error_type", None)
        found = run.refresh_assignees(state)
        run.ask(found, notifiers=(), write=found.policy != state.policy)
    if isinstance(decided, TimedOut) and state.policy is not None:
        return _on_timeout(run, state, state.policy, event)
    extra.pop("error_type", None)
    state = run.refresh_assignees(state)
    if isinstance(decided, Escalate):
        state = _escalate(run, state, decided)
    elif isinstance(decided, Remind):
        state = after(state, decided, now)
        run.log.info("Reminder %d.", decided.reminders)
        state = run.notifications.send(
            state, "reminded", run.notifications.for_reminders(), **_facts(state, now)
        )
    elif isinstance(decided, RetryNotifications):
        run.notifications.note = event.get("note", "")
        run.ask(state, notifiers=run.notifications.for_steps(range(state.level)), write=False)
    run.ask(state, notifiers=(), write=False)


def _escalate(run: RequestRunner, state: RequestState, decided: Escalate) -> RequestState:
    now, steps = utcnow(), range(state.level, decided.level)
    reached = state.policy.levels[state.level : decided.level] if state.policy else ()
    # Do not remind users who were replaced by an exclusive step.
    reminds = decided.reminders > state.reminders and not any(s.exclusive and s.people for s in reached)
    state = after(state, decided, now)
    may_answer = at_level(state.policy, decided.level) if state.policy else ()
    names = [user.name for user in may_answer] or ["any user"]
    run.log.info("Escalated to level %d. %s can now answer.", decided.level, ", ".join(names))
    notifiers = run.notifications.for_steps(steps)
    state = run.notifications.send(state, "escalated", notifiers, **_facts(state, now))
    # Skip a simultaneous reminder for notifiers that just sent the escalation.
    if reminds and (left := [one for one in run.notifications.for_reminders() if one not in notifiers]):
        state = telemetry.noted(state, "reminded", decided.reminders)
        state = run.notifications.send(state, "reminded", left, **_facts(state, now))
    return state


def _on_timeout(run: RequestRunner, state: RequestState, rules: Rules, event: Mapping[str, Any]) -> Decided:
    """Apply ``on_timeout``."""
    what = rules.on_timeout
    if what in (None, "default"):
        return take_defaults(run, state, event)
    state = after(state, TimedOut(), utcnow())
    run.log.info("The request timed out. Applying on_timeout=%r.", what)
    if what == "reject":
        return Decided(state, outcomes.automatic_answer(state, REJECT), timedout=True)
    if what == "auto_approve":
        return Decided(
            state, outcomes.automatic_answer(state, APPROVE), timedout=True, outcome="auto_approved"
        )
    _end_unanswered(run, state, None if what == "skip" else HumanTimeout.__name__)
    if what == "skip":
        raise AirflowSkipException(f"Request {state.approval_key!r} timed out.")
    raise HumanTimeout(state.approval_key, "no decision was made.")


def take_defaults(run: RequestRunner, state: RequestState, event: Mapping[str, Any]) -> Decided:
    """Apply the defaults after a timeout, or fail if there are no valid defaults."""
    state = after(state, TimedOut(), utcnow())
    verdict = validate_defaults(state)
    if isinstance(verdict, Accepted) and not (reasons := run.task._answer_errors(run, verdict.answer)):
        answered_at = outcomes.answer_from(event).responded_at or utcnow()
        answer = verdict.answer.model_copy(update={"responded_at": answered_at})
        run.log.info("The request timed out. Using the defaults %s.", list(answer.chosen_options))
        return Decided(state, answer, timedout=True)
    _end_unanswered(run, state, HumanTimeout.__name__)
    if "error" in event:
        run.task._call_error_hook(event)
    reasons = verdict.reasons if isinstance(verdict, Refused) else reasons
    raise HumanTimeout(state.approval_key, " ".join(reasons))


def _end_unanswered(run: RequestRunner, state: RequestState, code: str | None) -> None:
    run.task.hitl_summary_extra["error_type"] = "timeout"
    run.end(state, "timed_out", code, timedout=True)


def _facts(state: RequestState, now: datetime) -> dict[str, Any]:
    """Return the request's progress for notifiers."""
    found = progress(state, now)
    return {
        "level": state.level,
        "reminders": state.reminders,
        "deadline": state.deadline.isoformat() if state.deadline else None,
        "progress": found.sentence if found else None,
        "waiting_for": [user.model_dump() for user in found.waiting_for] if found else [],
    }
