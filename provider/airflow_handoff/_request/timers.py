"""Announce the reminders and escalations of a request."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._request import telemetry
from airflow_handoff._request.notify import Notifications
from airflow_handoff.hitl.approvers import at_level
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Escalate, Remind, after
from airflow_handoff.hitl.votes import progress


def remind(
    notifications: Notifications, state: RequestState, decision: Remind, now: datetime
) -> RequestState:
    """Send a reminder."""
    state = after(state, decision, now)
    notifications.log.info("Reminder %d.", decision.reminders)
    return notifications.send(state, "reminded", notifications.for_reminders(), **_facts(state, now))


def escalate(notifications: Notifications, state: RequestState, decision: Escalate) -> RequestState:
    """Move to the next escalation level and notify its users."""
    now = utcnow()
    steps = range(state.level, decision.level)
    rules = state.policy or Rules()
    reached_steps = rules.levels[state.level : decision.level]
    # Do not remind users who were replaced by an exclusive step.
    is_reminder_due = decision.reminders > state.reminders and not any(
        step.exclusive and step.people for step in reached_steps
    )
    state = after(state, decision, now)
    eligible_users = at_level(rules, decision.level)
    names = [user.name for user in eligible_users] or ["any user"]
    notifications.log.info("Escalated to level %d. %s can now answer.", decision.level, ", ".join(names))
    notifiers = notifications.for_steps(steps)
    state = notifications.send(state, "escalated", notifiers, **_facts(state, now))
    if not is_reminder_due:
        return state
    # Skip a simultaneous reminder for notifiers that just sent the escalation.
    other_notifiers = [notifier for notifier in notifications.for_reminders() if notifier not in notifiers]
    if other_notifiers:
        state = telemetry.noted(state, "reminded", decision.reminders)
        state = notifications.send(state, "reminded", other_notifiers, **_facts(state, now))
    return state


def _facts(state: RequestState, now: datetime) -> dict[str, Any]:
    """Return the request's progress for notifiers."""
    vote_progress = progress(state, now)
    pending_users = vote_progress.waiting_for if vote_progress else ()
    return {
        "level": state.level,
        "reminders": state.reminders,
        "deadline": state.deadline.isoformat() if state.deadline else None,
        "progress": vote_progress.sentence if vote_progress else None,
        "waiting_for": [user.model_dump() for user in pending_users],
    }
