"""Eligibility to answer a request, shared by the task, API server, pages and notifications."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Literal

import msgspec

from airflow_handoff._utils.text import format_time_distance
from airflow_handoff.hitl import CALLBACK_ID
from airflow_handoff.hitl.policy import Rules, unfilled, unique_users
from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.state import Delegation, RequestState

#: Minimum interval between resolver calls triggered by an unlisted user trying to answer.
ASSIGNEE_REFRESH_INTERVAL = timedelta(minutes=1)

IneligibilityCause = Literal["excluded", "not_assigned", "person"]


class Eligible(msgspec.Struct, frozen=True):
    """The user is eligible. *on_behalf_of* is set if they answer as a delegate."""

    on_behalf_of: Respondent | None = None


class Ineligible(msgspec.Struct, frozen=True):
    """The user is not eligible.

    :param reason: A one-sentence explanation.
    :param cause: ``excluded`` by the policy, ``not_assigned``, or ``person`` if the user belongs to a
        different escalation level.
    :param escalated_to: The users who have replaced this one.
    :param starts: When the user's own step begins, such as ``in 3 hours``.
    """

    reason: str
    cause: IneligibilityCause
    escalated_to: tuple[Respondent, ...] = ()
    starts: str = ""


Eligibility = Eligible | Ineligible


def list_assignees_and_delegates(state: RequestState, now: datetime | None = None) -> tuple[Respondent, ...]:
    """Return the assignees and their delegates. An empty result means that the request is unrestricted.

    These users are passed to the auth manager and stored in Airflow's HITL row.

    :param now: If omitted, expired delegations are included.
    """
    assignees = state.question.assigned_users
    if not state.delegations and not state.reassignments:
        return assignees
    receivers = dict.fromkeys(
        Respondent.from_value(delegation.receiver) for delegation in _list_delegations(state, now)
    )
    return (*assignees, *(receiver for receiver in receivers if not receiver.is_one_of(assignees)))


def evaluate_eligibility(
    state: RequestState, user: Respondent, now: datetime, *, admitted: bool | None = None
) -> Eligibility:
    """Return whether *user* may answer at *now*, and either on whose behalf or why not.

    :param admitted: Whether the auth manager counts this user among the assignees and delegates, or ``None``
        if the auth manager is unavailable, as it is in a task.
    """
    assignees = state.question.assigned_users
    is_callback = state.callback is not None and user.id == CALLBACK_ID  # No policy restricts the sender.
    if is_callback or (state.policy is None and not assignees):
        return Eligible()
    if state.policy is not None and (reason := state.policy.excludes(user)):
        return Ineligible(reason, "excluded")
    if admitted is None:
        admitted = _is_still_admitted(state, user, now)
    if not admitted:
        return _explain_missing_assignment(state, user, now)
    return _evaluate_turn(state, user, now)


def _evaluate_turn(state: RequestState, user: Respondent, now: datetime) -> Eligibility:
    """Return whether an admitted user may answer at this escalation level, and for whom."""
    delegators = _list_represented_users(state, user, now)
    if not delegators:
        return _find_policy_denial(state, user, now) or Eligible()
    denials = {delegator: _find_policy_denial(state, delegator, now) for delegator in delegators}
    eligible_users = [delegator for delegator, denial in denials.items() if denial is None]
    if not eligible_users:
        return next(filter(None, denials.values()))
    return Eligible(_choose_delegator(state, user, eligible_users))


def _explain_missing_assignment(state: RequestState, user: Respondent, now: datetime) -> Ineligible:
    names = ", ".join(other.name for other in list_assignees_and_delegates(state, now))
    clause = "" if state.allows_delegation else ", which does not allow delegation"
    return Ineligible(
        f"{user.name} is not assigned to this request{clause}. Assignees: {names}.", "not_assigned"
    )


def _list_represented_users(state: RequestState, user: Respondent, now: datetime) -> list[Respondent]:
    """Return the delegators for whom *user* would answer. An assignee answers for none in their own step."""
    if not user.is_one_of(state.question.assigned_users):
        return _list_delegators(state, user, now)
    if (state.delegations or state.reassignments) and is_before_own_step(state, user, now):
        return _list_eligible_delegators(state, user, now)
    return []


def is_before_own_step(state: RequestState, user: Respondent, now: datetime) -> bool:
    """Return whether *user* is assigned only by an escalation step that has yet to begin."""
    if state.policy is None:
        return False
    level = compute_escalation_level(state, now)
    is_assigned_later = any(user.is_one_of(step.people) for step in state.policy.levels[level:])
    return is_assigned_later and not user.is_one_of(list_users_at_level(state.policy, level))


def _list_eligible_delegators(state: RequestState, user: Respondent, now: datetime) -> list[Respondent]:
    delegators = _list_delegators(state, user, now)
    return [delegator for delegator in delegators if _find_policy_denial(state, delegator, now) is None]


def list_group_delegators(state: RequestState, user: Respondent, now: datetime) -> tuple[Respondent, ...]:
    """Return the members of groups for whom an assignee's own approval may stand in, if it is given *now*."""
    if state.policy is None or not (state.delegations or state.reassignments):
        return ()
    members = [member for group in state.policy.groups for member in group.people]
    # A correction discards their rejection, and must not approve for them as well.
    objectors = [vote.counts_for for vote in state.votes if not vote.approved]
    return tuple(
        delegator
        for delegator in _list_eligible_delegators(state, user, now)
        if delegator.is_one_of(members) and not delegator.is_one_of(objectors)
    )


def find_early_vote(state: RequestState, user: Respondent) -> Vote | None:
    """Return the vote that another assignee cast for *user*, before their own escalation step.

    It does not keep *user* from voting, because the quorum may need both.
    """
    vote = state.find_vote(user)
    if vote is None or vote.on_behalf_of is None or vote.respondent is None:
        return None
    is_by_assignee = vote.respondent.is_one_of(state.question.assigned_users)
    return vote if is_by_assignee and not vote.respondent.is_same_as(user) else None


def _is_still_admitted(state: RequestState, user: Respondent, now: datetime) -> bool:
    # Airflow's row still lists a delegate after the delegation has expired.
    is_listed = user.is_one_of(list_assignees_and_delegates(state))
    expired = is_listed and not user.is_one_of(list_assignees_and_delegates(state, now))
    return was_admitted(state, user) and not expired


def _choose_delegator(state: RequestState, user: Respondent, eligible_users: list[Respondent]) -> Respondent:
    """Choose a delegator: the one of the delegate's existing vote, or else one who has not voted."""
    existing_vote = state.find_vote(user)
    already_represented = [
        delegator
        for delegator in eligible_users
        if existing_vote is not None and existing_vote.on_behalf_of == delegator
    ]
    without_vote = [delegator for delegator in eligible_users if state.find_vote(delegator) is None]
    return [*already_represented, *_sort_by_need(state, without_vote), *eligible_users][0]


def _sort_by_need(state: RequestState, delegators: Sequence[Respondent]) -> list[Respondent]:
    """Sort a delegate's delegators by how many group slots would stay empty after a vote for them."""
    groups = state.policy.groups if state.policy else ()
    approved = [vote.counts_for for vote in state.votes if vote.approved]
    other_assignees = [
        assignee
        for assignee in state.question.assigned_users
        if assignee not in delegators and not state.find_vote(assignee)
    ]

    def count_empty_slots(delegator: Respondent) -> tuple[int, int]:
        if_all_approve = unfilled(groups, (*approved, delegator, *other_assignees))
        after_this_vote = unfilled(groups, (*approved, delegator))
        return sum(if_all_approve.values()), sum(after_this_vote.values())

    return sorted(delegators, key=count_empty_slots)


def map_voters_to_delegators(state: RequestState, now: datetime) -> dict[Respondent, Respondent | None]:
    """Map each user who can answer at *now* to their delegator, or to ``None``.

    These are the users to notify; later escalation levels are notified when they are reached. An empty result
    means that the request is unrestricted.
    """
    delegator_by_user = {}
    for user in list_assignees_and_delegates(state, now):
        status = evaluate_eligibility(state, user, now, admitted=True)
        if isinstance(status, Eligible) and user.id != CALLBACK_ID:
            delegator_by_user[user] = status.on_behalf_of
    return delegator_by_user


def was_admitted(state: RequestState, user: Respondent) -> bool:
    """Return whether the auth manager authorized a respondent, as far as a task can determine.

    Airflow or the plugin checks authorization before storing an answer. The task only needs its own check if
    Airflow's row lists different assignees than the request.
    """
    users = list_assignees_and_delegates(state)
    if not users or {other.id for other in users} == {other.id for other in state.row_people}:
        return True
    return user.is_one_of(users) or user.id in state.admitted


def _list_delegations(state: RequestState, now: datetime | None) -> list[Delegation]:
    if not state.allows_delegation:
        return []
    assignees = state.question.assigned_users
    delegations = (*state.delegations, *state.reassignments)
    unexpired = [delegation for delegation in delegations if now is None or now < delegation.until]
    return [
        delegation
        for delegation in unexpired
        if Respondent.from_value(delegation.delegator).is_one_of(assignees)
    ]


def _list_delegators(state: RequestState, user: Respondent, now: datetime) -> list[Respondent]:
    """Return the assignees who have delegated to *user*."""
    delegations = _list_delegations(state, now)
    delegators = [
        Respondent.from_value(delegation.delegator)
        for delegation in delegations
        if user.is_one_of([Respondent.from_value(delegation.receiver)])
    ]
    return [assignee for assignee in state.question.assigned_users if assignee.is_one_of(delegators)]


def can_refresh_assignees(state: RequestState, now: datetime) -> bool:
    """Return whether the resolver's result is stale and can be refreshed before the next timer."""
    if state.people_at is None or now - state.people_at < ASSIGNEE_REFRESH_INTERVAL:
        return False
    return state.wakes_at is None or state.wakes_at - now > ASSIGNEE_REFRESH_INTERVAL


# -- Escalation levels


def compute_escalation_level(state: RequestState, now: datetime) -> int:
    """Return the escalation level at *now*, which is never below the last announced level."""
    if state.policy is None or state.asked_at is None:
        return state.level
    due = sum(state.policy.due(state.asked_at, level.after) <= now for level in state.policy.levels)
    return max(state.level, due)


def list_escalation_times(state: RequestState, level: int) -> list[datetime]:
    """Return when each step up to *level* was reached in this round."""
    if state.policy is None or state.asked_at is None:
        return []
    return [state.policy.due(state.asked_at, step.after) for step in state.policy.levels[:level]]


def list_users_at_level(rules: Rules, level: int) -> tuple[Respondent, ...]:
    """Return the users who may answer at *level*. An empty result means unrestricted."""
    exclusive_level, users = _find_level_assignees(rules, level)
    return users if exclusive_level or rules.first else ()


def _find_level_assignees(rules: Rules, level: int) -> tuple[int, tuple[Respondent, ...]]:
    """Return the last exclusive level up to *level* (0 if none) and the users assigned since then."""
    exclusive_level = 0
    users = list(rules.first)
    for number, step in enumerate(rules.levels[:level], 1):
        if step.exclusive and step.people:
            exclusive_level = number
            users = []
        users += step.people
    return exclusive_level, unique_users(users)


def _find_policy_denial(state: RequestState, user: Respondent, now: datetime) -> Ineligible | None:
    """Return why the policy denies *user* a vote at the current level, or ``None``.

    A user who is authorized by the auth manager but not listed at any level counts as an initial assignee.
    """
    rules = state.policy or Rules()
    level = compute_escalation_level(state, now)
    if reason := rules.excludes(user):
        return Ineligible(reason, "excluded")
    exclusive_level, current_assignees = _find_level_assignees(rules, level)
    if user.is_one_of(current_assignees):
        return None
    if exclusive_level:
        names = join_with_and([other.name for other in current_assignees])
        return Ineligible(
            f"{user.name} can no longer answer because the request was escalated to {names}.",
            "person",
            escalated_to=current_assignees,
        )
    later_steps = [step for step in rules.levels[level:] if user.is_one_of(step.people)]
    if not later_steps or not rules.first:
        return None
    delay_text = "later"
    if state.asked_at is not None:
        # The user's time zone is unknown here, so the time is relative.
        delay_text = format_time_distance(
            rules.due(state.asked_at, later_steps[0].after), now, rounding=round
        )
    text = f"{user.name} cannot answer yet, but may answer {delay_text} if the request is still pending."
    return Ineligible(text, "person", starts=delay_text)


def join_with_and(items: Sequence[str]) -> str:
    """Return ``a, b and c``."""
    if len(items) == 1:
        return items[0]
    return f"{', '.join(items[:-1])} and {items[-1]}"
