"""Eligibility to answer a request, shared by the task, API server, pages and notifications."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Literal

import msgspec

from airflow_handoff.hitl import CALLBACK_ID
from airflow_handoff.hitl.policy import Rules, unfilled, unique_users
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, RequestState

#: Minimum interval between resolver calls triggered by an unlisted user trying to answer.
LOOK_UP_EVERY = timedelta(minutes=1)
_UNITS = ((24 * 60, "day"), (60, "hour"), (1, "minute"))

Because = Literal["excluded", "not_assigned", "person"]


class MayAnswer(msgspec.Struct, frozen=True):
    """The user is eligible. *on_behalf_of* is set if they answer as a delegate."""

    on_behalf_of: Respondent | None = None


class MayNot(msgspec.Struct, frozen=True):
    """The user is not eligible.

    :param reason: A one-sentence explanation.
    :param because: ``excluded`` by the policy, ``not_assigned``, or ``person`` if the user belongs to a
        different escalation level.
    """

    reason: str
    because: Because


Eligibility = MayAnswer | MayNot


def open_to(state: RequestState, at: datetime | None = None) -> tuple[Respondent, ...]:
    """Return the assignees and their delegates. An empty result means that the request is unrestricted.

    These users are passed to the auth manager and stored in Airflow's HITL row.

    :param at: If omitted, expired delegations are included.
    """
    users = state.question.assigned_users
    if not state.delegations and not state.reassignments:
        return users
    receivers = dict.fromkeys(Respondent.of(item.receiver) for item in _delegations(state, at))
    return (*users, *(one for one in receivers if not one.is_one_of(users)))


def eligibility(
    state: RequestState, user: Respondent, now: datetime, *, admitted: bool | None = None
) -> Eligibility:
    """Return whether *user* may answer at *now*, and either on whose behalf or why not.

    :param admitted: The auth manager's decision for this user and :func:`open_to`, or ``None`` if the auth
        manager is unavailable, as it is in a task.
    """
    users = state.question.assigned_users
    is_callback = state.callback is not None and user.id == CALLBACK_ID  # No policy restricts the sender.
    if is_callback or (state.policy is None and not users):
        return MayAnswer()
    if state.policy is not None and (reason := state.policy.excludes(user)):
        return MayNot(reason, "excluded")
    if admitted is None:
        admitted = _is_still_admitted(state, user, now)
    if not admitted:
        names = ", ".join(other.name for other in open_to(state, now))
        return MayNot(f"{user.name} is not assigned to this request. Assignees: {names}.", "not_assigned")
    delegators = [] if user.is_one_of(users) else _delegators(state, user, now)
    objections = {one: _objection(state, one, now) for one in delegators or [user]}
    able = [one for one, objection in objections.items() if objection is None]
    if not able:
        return next(filter(None, objections.values()))
    return MayAnswer(_represented(state, user, able)) if delegators else MayAnswer()


def _is_still_admitted(state: RequestState, user: Respondent, now: datetime) -> bool:
    # Airflow's row still lists a delegate after the delegation has expired.
    expired = user.is_one_of(open_to(state)) and not user.is_one_of(open_to(state, now))
    return was_admitted(state, user) and not expired


def _represented(state: RequestState, user: Respondent, able: list[Respondent]) -> Respondent:
    """Choose a delegator: the one of the delegate's existing vote, or else one who has not voted."""
    own = state.vote_of(user)
    again = [delegator for delegator in able if own is not None and own.on_behalf_of == delegator]
    free = [delegator for delegator in able if state.vote_of(delegator) is None]
    return [*again, *_most_needed_first(state, free), *able][0]


def _most_needed_first(state: RequestState, delegators: Sequence[Respondent]) -> list[Respondent]:
    """Sort a delegate's delegators by how many group slots would stay empty after a vote for them."""
    groups = state.policy.groups if state.policy else ()
    approved = [vote.counts_for for vote in state.votes if vote.approved]
    others = [
        one for one in state.question.assigned_users if one not in delegators and not state.vote_of(one)
    ]

    def empty_slots(delegator: Respondent) -> list[int]:
        # First in the best case, in which all other assignees approve, and then right now.
        return [sum(unfilled(groups, (*approved, delegator, *more)).values()) for more in (others, ())]

    return sorted(delegators, key=empty_slots)


def turns(state: RequestState, now: datetime) -> dict[Respondent, Respondent | None]:
    """Map each user who can answer at *now* to their delegator, or to ``None``.

    These are the users to notify; later escalation levels are notified when they are reached. An empty result
    means that the request is unrestricted.
    """
    known = {one: eligibility(state, one, now, admitted=True) for one in open_to(state, now)}
    return {
        one: found.on_behalf_of
        for one, found in known.items()
        if isinstance(found, MayAnswer) and one.id != CALLBACK_ID
    }


def was_admitted(state: RequestState, user: Respondent) -> bool:
    """Return whether the auth manager authorized a respondent, as far as a task can determine.

    Airflow or the plugin checks authorization before storing an answer. The task only needs its own check if
    Airflow's row lists different assignees than the request.
    """
    users = open_to(state)
    if not users or {other.id for other in users} == {other.id for other in state.row_people}:
        return True
    return user.is_one_of(users) or user.id in state.admitted


def _delegations(state: RequestState, at: datetime | None) -> list[Delegation]:
    users = state.question.assigned_users
    known = (*state.delegations, *state.reassignments)
    current = [item for item in known if at is None or at < item.until]
    return [item for item in current if Respondent.of(item.delegator).is_one_of(users)]


def _delegators(state: RequestState, user: Respondent, at: datetime) -> list[Respondent]:
    """Return the assignees who have delegated to *user*."""
    known = _delegations(state, at)
    delegators = [
        Respondent.of(item.delegator) for item in known if user.is_one_of([Respondent.of(item.receiver)])
    ]
    return [one for one in state.question.assigned_users if one.is_one_of(delegators)]


def can_refresh_assignees(state: RequestState, at: datetime) -> bool:
    """Return whether the resolver's result is stale and can be refreshed before the next timer."""
    if state.people_at is None or at - state.people_at < LOOK_UP_EVERY:
        return False
    return state.wakes_at is None or state.wakes_at - at > LOOK_UP_EVERY


# -- Escalation levels


def level_at(state: RequestState, at: datetime) -> int:
    """Return the escalation level at *at*, which is never below the last announced level."""
    if state.policy is None or state.asked_at is None:
        return state.level
    due = sum(state.policy.due(state.asked_at, level.after) <= at for level in state.policy.levels)
    return max(state.level, due)


def at_level(rules: Rules, level: int) -> tuple[Respondent, ...]:
    """Return the users who may answer at *level*. An empty result means unrestricted."""
    begin, users = _reach(rules, level)
    return users if begin or rules.first else ()


def _reach(rules: Rules, level: int) -> tuple[int, tuple[Respondent, ...]]:
    """Return the last exclusive level up to *level* (0 if none) and the users assigned since then."""
    begin = 0
    found = list(rules.first)
    for number, step in enumerate(rules.levels[:level], 1):
        if step.exclusive and step.people:
            begin = number
            found = []
        found += step.people
    return begin, unique_users(found)


def _objection(state: RequestState, user: Respondent, now: datetime) -> MayNot | None:
    """Return why the policy denies *user* a vote at the current level, or ``None``.

    A user who is authorized by the auth manager but not listed at any level counts as an initial assignee.
    """
    rules = state.policy or Rules()
    level = level_at(state, now)
    if reason := rules.excludes(user):
        return MayNot(reason, "excluded")
    begin, now_open = _reach(rules, level)
    if user.is_one_of(now_open):
        return None
    if begin:
        names = listed([other.name for other in now_open])
        return MayNot(
            f"{user.name} can no longer answer because the request was escalated to {names}.", "person"
        )
    later = [step for step in rules.levels[level:] if user.is_one_of(step.people)]
    if not later or not rules.first:
        return None
    when = "later"
    if state.asked_at is not None:
        # The reader's time zone is unknown here.
        minutes = max(1, round((rules.due(state.asked_at, later[0].after) - now) / timedelta(minutes=1)))
        size, unit = next(one for one in _UNITS if minutes >= 2 * one[0] or one[0] == 1)
        when = f"in about {round(minutes / size)} {unit}{'s' if minutes > 1 else ''}"
    text = f"{user.name} cannot answer yet, but may answer {when} if the request is still pending."
    return MayNot(text, "person")


def listed(items: Sequence[str]) -> str:
    """Return ``a, b and c``."""
    return items[0] if len(items) == 1 else f"{', '.join(items[:-1])} and {items[-1]}"
