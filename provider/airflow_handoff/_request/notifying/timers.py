"""Announce the reminders and escalations of a request, and retry its failed deliveries."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request import suspend, telemetry
from airflow_handoff._request.notifying.notify import Notifications
from airflow_handoff.hitl.approvers import list_users_at_level
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Decision, Escalate, Remind, apply_decision
from airflow_handoff.hitl.votes import compute_progress, map_awaited_users


def retry_deliveries(
    notifications: Notifications, state: RequestState, decision: Decision, now: datetime
) -> RequestState:
    """Repeat the failed deliveries that are due, before the task acts on *decision*."""
    if state.undelivered is None:
        return state
    facts = _build_progress_facts(state, now)
    return notifications.retry_deliveries(state, now, facts, is_reminder_due=isinstance(decision, Remind))


def send_reminder(
    notifications: Notifications, state: RequestState, decision: Remind, now: datetime
) -> RequestState:
    """Send a reminder."""
    state = apply_decision(state, decision, now)
    notifications.log.info("Reminder %d.", decision.reminders)
    return notifications.send(
        state, "reminded", notifications.get_reminder_notifiers(), **_build_progress_facts(state, now)
    )


def would_void_saved_answer(ti: Any, state: RequestState, decision: Decision) -> bool:
    """Return whether a step would replace the assignees while the row has an answer that is not counted."""
    if not (isinstance(decision, Escalate) and _replaces_assignees(state, decision)):
        return False
    return bool(plugin_calls.fetch_unprocessed_answers(ti).get("is_in_row"))


def _replaces_assignees(state: RequestState, decision: Escalate) -> bool:
    reached_steps = (state.policy or Rules()).levels[state.level : decision.level]
    return any(step.exclusive and step.people for step in reached_steps)


def escalate_request(notifications: Notifications, state: RequestState, decision: Escalate) -> RequestState:
    """Move to the next escalation level and notify its users."""
    now = utcnow()
    steps = range(state.level, decision.level)
    rules = state.policy or Rules()
    # Do not remind users who were replaced by an exclusive step.
    is_reminder_due = decision.reminders > state.reminders and not _replaces_assignees(state, decision)
    state = apply_decision(state, decision, now)
    eligible_users = list_users_at_level(rules, decision.level)
    names = [user.name for user in eligible_users] or ["any user"]
    notifications.log.info("Escalated to level %d. %s can now answer.", decision.level, ", ".join(names))
    notifiers = notifications.get_escalation_notifiers(steps)
    state = notifications.send(state, "escalated", notifiers, **_build_progress_facts(state, now))
    if not is_reminder_due:
        return state
    # Skip a simultaneous reminder for notifiers that just sent the escalation.
    other_notifiers = [
        notifier for notifier in notifications.get_reminder_notifiers() if notifier not in notifiers
    ]
    if other_notifiers:
        state = telemetry.record_event(state, "reminded", decision.reminders)
        state = notifications.send(state, "reminded", other_notifiers, **_build_progress_facts(state, now))
    return state


def _build_progress_facts(state: RequestState, now: datetime) -> dict[str, Any]:
    """Return the request's progress for notifiers."""
    vote_progress = compute_progress(state, now, secret_fields=suspend.list_secret_fields(state))
    awaited_users = map_awaited_users(state, now)
    pending_users = vote_progress.waiting_for if vote_progress else ()
    return {
        "level": state.level,
        "reminders": state.reminders,
        "deadline": state.deadline.isoformat() if state.deadline else None,
        "progress": vote_progress.sentence if vote_progress else None,
        "waiting_for": [user.model_dump() for user in pending_users if user.is_one_of(awaited_users)],
    }
