"""Announce the reminders and escalations of a request."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._request import telemetry
from airflow_handoff._request.notify import Notifications
from airflow_handoff.hitl.approvers import at_level
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Escalate, Remind, after
from airflow_handoff.hitl.votes import progress


def remind(notifications: Notifications, state: RequestState, decided: Remind, now: datetime) -> RequestState:
    """Send a reminder."""
    state = after(state, decided, now)
    notifications.log.info("Reminder %d.", decided.reminders)
    return notifications.send(state, "reminded", notifications.for_reminders(), **_facts(state, now))


def escalate(notifications: Notifications, state: RequestState, decided: Escalate) -> RequestState:
    """Move to the next escalation level and notify its users."""
    now = utcnow()
    steps = range(state.level, decided.level)
    reached = state.policy.levels[state.level : decided.level] if state.policy else ()
    # Do not remind users who were replaced by an exclusive step.
    reminds = decided.reminders > state.reminders and not any(s.exclusive and s.people for s in reached)
    state = after(state, decided, now)
    may_answer = at_level(state.policy, decided.level) if state.policy else ()
    names = [user.name for user in may_answer] or ["any user"]
    notifications.log.info("Escalated to level %d. %s can now answer.", decided.level, ", ".join(names))
    notifiers = notifications.for_steps(steps)
    state = notifications.send(state, "escalated", notifiers, **_facts(state, now))
    # Skip a simultaneous reminder for notifiers that just sent the escalation.
    if reminds and (left := [one for one in notifications.for_reminders() if one not in notifiers]):
        state = telemetry.noted(state, "reminded", decided.reminders)
        state = notifications.send(state, "reminded", left, **_facts(state, now))
    return state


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
