"""Changes to a request's state that follow from side effects. Decisions are applied in ``verdict.py``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from airflow_handoff.hitl.approvers import turns
from airflow_handoff.hitl.policy import Excluded, Rules, unique_users
from airflow_handoff.hitl.state import RequestState, Undelivered
from airflow_handoff.hitl.verdict import Counted, after, next_timer

#: Retry delays for undelivered notifications.
NOTIFY_RETRY_DELAYS = tuple(timedelta(minutes=minutes) for minutes in (1, 5, 30, 120, 480))


def suspended(state: RequestState, now: datetime, at_least: timedelta) -> RequestState:
    """Start the timers if necessary, and schedule the next one no sooner than *at_least* from now."""
    if state.policy is not None and state.asked_at is None:
        state = state.model_copy(update={"asked_at": now})
    due = next_timer(state)
    if state.deadline and state.wakes_at and state.deadline <= now < state.wakes_at:
        due = state.wakes_at  # The timeout was postponed for a delayed answer.
    return state.model_copy(update={"wakes_at": due and max(due, now + at_least), "channel": None})


def extended(state: RequestState, by: timedelta) -> RequestState:
    """Move the deadline, if there is one."""
    return state.model_copy(update={"deadline": state.deadline and state.deadline + by})


def with_recovered_vote(state: RequestState, counted: Counted, now: datetime) -> RequestState:
    """Count a vote from an earlier attempt, whose recipients must also be sent the outcome."""
    vote = counted.vote
    notified_before = {one.id: "" for one in (*turns(state, now), *state.slots_of(vote.counts_for))}
    changed = {"level": max(state.level, vote.level), "notified": {**notified_before, **state.notified}}
    return after(state, counted, now).model_copy(update=changed)


def with_rules(state: RequestState, rules: Rules) -> RequestState:
    """Replace the resolved policy and the assignees that follow from it."""
    users = rules.everyone
    if state.callback is not None:  # Users can answer only a manual callback, and its sender always can.
        known = state.question.assigned_users
        users = unique_users((*users, *known)) if state.callback.manual and known else known
    question = state.question.model_copy(update={"assigned_users": users})
    return state.model_copy(update={"policy": rules, "question": question})


def with_exclusions(state: RequestState, excluded: Sequence[Excluded]) -> RequestState:
    """Exclude more users, and discard their votes."""
    if state.policy is None or not (new := [one for one in excluded if one not in state.policy.excluded]):
        return state
    rules = state.policy.model_copy(update={"excluded": (*state.policy.excluded, *new)})
    votes = tuple(
        vote
        for vote in state.votes
        if not any(map(rules.excludes, filter(None, (vote.respondent, vote.on_behalf_of))))
    )
    # A correction outlives its vote, which is the only record of its author.
    earlier = (*state.earlier, *(vote for vote in state.votes if vote.changed and vote not in votes))
    return state.model_copy(update={"policy": rules, "votes": votes, "earlier": earlier})


def notified(
    state: RequestState, errors: Mapping[str, str | None], now: datetime, *, retry: bool
) -> RequestState:
    """Record deliveries.

    :param errors: The error for each recipient, or ``None`` if they were notified.
    :param retry: Whether to schedule another attempt for the failed deliveries.
    """
    delivered = {**state.notified, **{who: state.digest for who, error in errors.items() if error is None}}
    nobody = state.digest not in delivered.values()
    reasons = tuple(dict.fromkeys(error for who, error in errors.items() if error and (who or nobody)))
    tries = state.undelivered.tries if state.undelivered else 0
    again_at = now + NOTIFY_RETRY_DELAYS[tries] if retry and tries < len(NOTIFY_RETRY_DELAYS) else None
    undelivered = Undelivered(reasons=reasons, nobody=nobody, tries=tries + 1, again_at=again_at)
    return state.model_copy(update={"notified": delivered, "undelivered": undelivered if reasons else None})
