"""Changes to a request's state that follow from side effects. Decisions are applied in ``verdict.py``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from airflow_handoff.hitl.approvers import map_voters_to_delegators
from airflow_handoff.hitl.policy import Excluded, Rules, unique_users
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.state import RequestState, Undelivered
from airflow_handoff.hitl.verdict import Counted, apply_decision, find_next_timer

#: Retry delays for undelivered notifications.
NOTIFY_RETRY_DELAYS = tuple(timedelta(minutes=minutes) for minutes in (1, 5, 30, 120, 480))


def schedule_next_timer(state: RequestState, now: datetime, min_delay: timedelta) -> RequestState:
    """Start the timers if necessary, and schedule the next one no sooner than *min_delay* from now."""
    if state.policy is not None and state.asked_at is None:
        state = state.model_copy(update={"asked_at": now})
    due = find_next_timer(state)
    if state.deadline and state.wakes_at and state.deadline <= now < state.wakes_at:
        due = state.wakes_at  # The timeout was postponed for a delayed answer.
    if due is not None:
        due = max(due, now + min_delay)
    return state.model_copy(update={"wakes_at": due, "channel": None})


def extend_deadline(state: RequestState, extension: timedelta) -> RequestState:
    """Move the deadline, if there is one."""
    deadline = state.deadline + extension if state.deadline else None
    return state.model_copy(update={"deadline": deadline})


def add_recovered_vote(state: RequestState, counted: Counted, now: datetime) -> RequestState:
    """Count a vote from an earlier attempt, whose recipients must also be sent the outcome."""
    vote = counted.vote
    notified_before = {
        user.id: ""
        for user in (*map_voters_to_delegators(state, now), *state.find_matching_assignees(vote.counts_for))
    }
    updates = {"level": max(state.level, vote.level), "notified": {**notified_before, **state.notified}}
    return apply_decision(state, counted, now).model_copy(update=updates)


def replace_rules(state: RequestState, rules: Rules) -> RequestState:
    """Replace the resolved policy and the assignees that follow from it."""
    users = rules.everyone
    if state.callback is not None:  # Users can answer only a manual callback, and its sender always can.
        users = state.question.assigned_users
        if state.callback.manual and users:
            users = unique_users((*rules.everyone, *users))
    question = state.question.model_copy(update={"assigned_users": users})
    return state.model_copy(update={"policy": rules, "question": question})


def add_exclusions(state: RequestState, excluded: Sequence[Excluded]) -> RequestState:
    """Exclude more users, and discard their votes."""
    if state.policy is None:
        return state
    new_exclusions = [exclusion for exclusion in excluded if exclusion not in state.policy.excluded]
    if not new_exclusions:
        return state
    rules = state.policy.model_copy(update={"excluded": (*state.policy.excluded, *new_exclusions)})
    votes = tuple(vote for vote in state.votes if not _is_vote_excluded(vote, rules))
    # A correction outlives its vote, which is the only record of its author.
    earlier = (*state.earlier, *(vote for vote in state.votes if vote.changed and vote not in votes))
    return state.model_copy(update={"policy": rules, "votes": votes, "earlier": earlier})


def _is_vote_excluded(vote: Vote, rules: Rules) -> bool:
    return any(rules.excludes(user) for user in (vote.respondent, vote.on_behalf_of) if user is not None)


def record_deliveries(
    state: RequestState, errors: Mapping[str, str | None], now: datetime, *, retry: bool
) -> RequestState:
    """Record deliveries.

    :param errors: The error for each recipient, or ``None`` if they were notified.
    :param retry: Whether to schedule another attempt for the failed deliveries.
    """
    delivered = {
        **state.notified,
        **{recipient: state.digest for recipient, error in errors.items() if error is None},
    }
    none_delivered = state.digest not in delivered.values()
    # An error without a recipient matters only if no recipient was notified.
    reasons = [error for recipient, error in errors.items() if error and (recipient or none_delivered)]
    if not reasons:
        return state.model_copy(update={"notified": delivered, "undelivered": None})
    tries = state.undelivered.tries if state.undelivered else 0
    retry_at = None
    if retry and tries < len(NOTIFY_RETRY_DELAYS):
        retry_at = now + NOTIFY_RETRY_DELAYS[tries]
    undelivered = Undelivered(
        reasons=tuple(dict.fromkeys(reasons)), nobody=none_delivered, tries=tries + 1, again_at=retry_at
    )
    return state.model_copy(update={"notified": delivered, "undelivered": undelivered})
