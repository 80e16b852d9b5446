"""Who is sent a question, a reminder or an escalation."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from airflow_handoff.hitl.approvers import list_users_at_level, map_voters_to_delegators
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import map_awaited_users, release_early_vote
from airflow_handoff.notifications import undone
from airflow_handoff.notifications._report import DeliveryReport


def list_concerned_users(state: RequestState, event: str, now: datetime) -> list[Respondent]:
    """Return the users to whom a message about *event* is of use, whether or not they have had one."""
    if event == "reminded":
        return list(map_awaited_users(state, now))
    # A voter may have tried to change their vote.
    turned_away = [entry.user for entry in state.turned_away]
    users = [
        user
        for user, delegator in map_voters_to_delegators(state, now).items()
        if not release_early_vote(state, user, now).find_vote(delegator or user)
        or user.is_one_of(turned_away)
    ]
    return add_overruled_approvers(state, users)


def select_recipients(
    state: RequestState, event: str, report: DeliveryReport, now: datetime
) -> list[Respondent]:
    """Return the users whom one call of a notifier must notify."""
    users = list_concerned_users(state, event, now)
    if report.retried:
        return [user for user in users if user.id in report.retried]
    if event == "reminded":
        return users
    # The retry of another message will bring them the question.
    scheduled = {item.recipient for item in report.earlier_failures if item.again_at and item.event != event}
    recipients = [
        user for user in users if state.notified.get(user.id) != state.digest and user.id not in scheduled
    ]
    if event == "escalated":
        recipients += _list_added_users(state, now) or map_awaited_users(state, now)
    return [user for user in users if user in recipients]


def _list_added_users(state: RequestState, now: datetime) -> list[Respondent]:
    """Return the users whom the latest escalation step has made eligible, unless they have voted."""
    earlier_users = list_users_at_level(state.policy, max(state.level - 1, 0)) if state.policy else ()
    return [
        user
        for user, delegator in map_voters_to_delegators(state, now).items()
        if not (delegator or user).is_one_of(earlier_users) and not state.find_vote(delegator or user)
    ]


def add_overruled_approvers(state: RequestState, users: Sequence[Respondent]) -> list[Respondent]:
    """Add the authors of corrections that another approver has undone."""
    return [*users, *(user for user in undone.list_authors(state) if not user.is_one_of(users))]
