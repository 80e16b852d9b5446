"""Count votes and describe the progress toward a quorum."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from itertools import chain

from pydantic import BaseModel, ConfigDict, Field

from airflow_handoff._utils.text import format_actor
from airflow_handoff.hitl.approvers import (
    compute_escalation_level,
    find_early_vote,
    is_before_own_step,
    join_with_and,
    list_group_delegators,
    list_users_at_level,
    map_voters_to_delegators,
)
from airflow_handoff.hitl.policy import Rules, needed_approvals, unfilled
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.seating import list_seated_users, seat_votes
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.vote_rounds import list_current_votes

_NUMBER_WORDS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine")


class VoteProgress(BaseModel):
    """The progress toward a quorum."""

    model_config = ConfigDict(defer_build=True, frozen=True)

    approvals: int
    required_approvals: int
    rejections: int
    required_rejections: int
    missing: tuple[str, ...] = Field(
        description='The approvals still needed, for example "one more of security".'
    )
    level: int
    levels: int = Field(description="The number of escalation steps.")
    waiting_for: tuple[Respondent, ...] = Field(
        description="Eligible users who have not voted yet. Empty if the request is unrestricted."
    )
    on_timeout: str | None
    round: int = Field(description="The revision round, starting at 1.")
    sentence: str


def compute_progress(
    state: RequestState, now: datetime | None = None, *, secret_fields: Collection[str]
) -> VoteProgress | None:
    """Return the voting progress, or ``None`` unless the request is an approval with a policy.

    :param now: The time for which to compute the escalation level. Defaults to the stored level.
    """
    rules = state.policy
    votes = state.votes
    if rules is None or state.kind != "approval":
        return None
    level = state.level if now is None else compute_escalation_level(state, now)
    voters = [vote.counts_for for vote in votes]
    approvals = count_votes(votes, "approved")
    needed = needed_approvals(rules)
    missing_approvals = describe_missing_approvals(rules, votes)
    needs_sentence = f" Needs {join_with_and(missing_approvals)}." if missing_approvals else ""
    return VoteProgress(
        approvals=approvals,
        required_approvals=needed,
        rejections=count_votes(votes, "rejected"),
        required_rejections=rules.required_rejections,
        missing=missing_approvals,
        level=level,
        levels=len(rules.levels),
        waiting_for=tuple(
            user for user in rules.able(list_users_at_level(rules, level)) if not user.is_one_of(voters)
        ),
        on_timeout=rules.on_timeout,
        round=state.round,
        sentence=describe_tally(state, secret_fields) + needs_sentence,
    )


def describe_cast_votes(
    state: RequestState,
    secret_fields: Collection[str],
    format_name: Callable[[str], str] | None = None,
    *,
    with_changes: bool = True,
) -> str:
    """List the votes with their corrections: ``ada approved, bob rejected``.

    :param secret_fields: The fields whose corrections are named without their values.
    :param format_name: For a message to users. Otherwise the text is that of the stored tally.
    """
    phrases = []
    for vote in state.votes:
        verb = choose_verb(vote, offers_final_rejection=state.offers_final_rejection)
        changes = _describe_changes(state, vote, secret_fields) if with_changes else ""
        action = _describe_action(vote, verb, format_name) if format_name else f"{name_voter(vote)} {verb}"
        phrases.append(f"{action}{changes}")
    return ", ".join(phrases)


def describe_tally(state: RequestState, secret_fields: Collection[str]) -> str:
    """Describe the votes so far: ``1 of 2: ada approved.``"""
    summary = describe_cast_votes(state, secret_fields) or "no votes yet"
    rules = state.policy or Rules()
    return f"{count_filled_slots(rules, state.votes)} of {needed_approvals(rules)}: {summary}."


def count_filled_slots(rules: Rules, votes: Sequence[Vote]) -> int:
    """Count the filled quorum slots. An approval fills none if only other groups' slots are left."""
    approved = list_seated_users(seat_votes(rules, votes))
    return min(len(approved), needed_approvals(rules) - sum(unfilled(rules.groups, approved).values()))


def count_open_slots(rules: Rules, votes: Sequence[Vote], group_names: Collection[str]) -> int:
    """Count the quorum slots that further approvals can fill, if their users are in exactly these groups."""
    approved = list_seated_users(seat_votes(rules, votes))
    other_groups = [group for group in rules.groups if group.name not in group_names]
    slots_of_others = sum(unfilled(other_groups, approved).values())
    return needed_approvals(rules) - count_filled_slots(rules, votes) - slots_of_others


def has_quorum(rules: Rules, votes: Sequence[Vote]) -> bool:
    """Return whether the approvals among *votes* fill every quorum slot."""
    return count_filled_slots(rules, votes) >= needed_approvals(rules)


def can_only_reject(rules: Rules, user: Respondent) -> bool:
    """Return whether *user* is in no group, although every approval must come from one."""
    if needed_approvals(rules) > sum(group.required for group in rules.groups):
        return False
    return not any(user.is_one_of(group.people) for group in rules.groups)


def explain_unneeded_approval(state: RequestState, user: Respondent, now: datetime) -> str:
    """Return a sentence for an assignee whose approval can never fill a slot, or else an empty string."""
    if (
        state.policy is None
        or not can_only_reject(state.policy, user)
        or list_group_delegators(state, user, now)
    ):
        return ""
    return "You can reject this request, but your approval does not count for any required group."


def release_early_vote(state: RequestState, user: Respondent, now: datetime) -> RequestState:
    """Before *user* votes, return an early vote for them to its delegate, if that user's step has begun."""
    early_vote = find_early_vote(state, user)
    if early_vote is None or is_before_own_step(state, early_vote.respondent or user, now):
        return state
    own_vote = early_vote.model_copy(update={"on_behalf_of": None})
    votes = tuple(own_vote if vote is early_vote else vote for vote in state.votes)
    return state.model_copy(update={"votes": votes})


def map_awaited_users(state: RequestState, now: datetime) -> dict[Respondent, Respondent | None]:
    """Map the users whose answer is needed to their delegators. Groups that are complete need none."""
    rules = state.policy
    group_rules = rules if state.kind == "approval" and rules is not None and rules.groups else None
    filled_count = count_filled_slots(group_rules, state.votes) if group_rules else 0
    awaited_users = {}
    useful_users = {}
    for user, delegator in map_voters_to_delegators(state, now).items():
        before_vote = state if delegator else release_early_vote(state, user, now)
        if before_vote.find_vote(delegator or user):
            continue
        awaited_users[user] = delegator
        if group_rules is None:
            continue
        delegators = () if delegator else list_group_delegators(state, user, now)
        approval = Vote(chosen_options=(APPROVE,), respondent=delegator or user, delegators=delegators)
        if count_filled_slots(group_rules, (*before_vote.votes, approval)) > filled_count:
            useful_users[user] = delegator
    return useful_users or awaited_users


def choose_verb(vote: Vote, *, offers_final_rejection: bool) -> str:
    """Return what a voter has done, in the past tense."""
    requests_changes = offers_final_rejection and not (vote.approved or vote.final)
    return "requested changes" if requests_changes else vote.verb


def describe_vote_to_voter(
    state: RequestState,
    user: Respondent,
    format_name: Callable[[str], str] = str,
    *,
    has_checklist: bool = False,
    is_for_delegate: bool = False,
) -> str | None:
    """Describe a user's vote to them: ``you approved; one more is needed.``

    :param has_checklist: Whether the reader already sees what is still needed.
    :param is_for_delegate: Whether the reader is not the user, but their delegate.
    """
    vote = state.find_vote(user)
    if vote is None or state.policy is None:
        return None
    verb = choose_verb(vote, offers_final_rejection=state.offers_final_rejection)
    action = _describe_action(vote, verb, format_name)
    if vote.respondent and vote.respondent.is_same_as(user) and not is_for_delegate:
        action = f"you {verb}"
        if vote.on_behalf_of:
            action += f" for {format_name(vote.on_behalf_of.name)}"
    missing_count = needed_approvals(state.policy) - count_filled_slots(state.policy, state.votes)
    missing_rejections = state.policy.required_rejections - count_votes(state.votes, "rejected")
    if missing_count == 0 or (not vote.approved and missing_rejections <= 0):
        return f"{action}; it is decided."
    if has_checklist:
        return f"{action}."
    if not vote.approved:
        noun = "rejection" if missing_rejections == 1 else "rejections"
        return f"{action}; {_spell_number(missing_rejections)} more {noun} would decide."
    verb = "is" if missing_count == 1 else "are"
    return f"{action}; {join_with_and(describe_missing_approvals(state.policy, state.votes))} {verb} needed."


def count_votes(votes: Sequence[Vote], verb: str) -> int:
    """Count the votes that ``approved`` or ``rejected``."""
    return sum(vote.verb == verb for vote in votes)


def describe_missing_approvals(rules: Rules, votes: Sequence[Vote]) -> tuple[str, ...]:
    """Describe the approvals that are still needed."""
    approved = list_seated_users(seat_votes(rules, votes))
    slots = unfilled(rules.groups, approved)
    others = needed_approvals(rules) - len(approved) - sum(slots.values())
    phrases = [f"{_spell_number(number)} more of {name}" for name, number in slots.items()]
    if others > 0:
        phrases.append(f"{_spell_number(others)} more")
    return tuple(phrases)


def count_outstanding_votes(rules: Rules, votes: Sequence[Vote], level: int) -> int | None:
    """Count the users of *level* or a later one who have not voted. Return ``None`` if any user can vote."""
    current_users = list_users_at_level(rules, level)
    if not current_users:
        return None
    eligible_users = rules.able(chain(current_users, *(step.people for step in rules.levels[level:])))
    voters = [vote.counts_for for vote in votes if vote.counts_for.is_one_of(eligible_users)]
    outstanding_count = sum(not user.is_one_of(voters) for user in eligible_users)
    # Names are not unique, so the number of votes must match too.
    return max(outstanding_count, len(eligible_users) - len(voters))


def _include_own_corrections(state: RequestState, vote: Vote) -> Vote:
    """Return a correcting vote with the corrections that its voter had made directly before it."""
    if not vote.changed:
        return vote
    changed = dict(vote.changed)
    superseded = [other for other in list_current_votes(state) if other.changed and other not in state.votes]
    for earlier in reversed(superseded):
        if not earlier.counts_for.is_same_as(vote.counts_for):
            break
        for name, (old_value, new_value) in earlier.changed.items():
            changed[name] = (old_value, changed[name][1] if name in changed else new_value)
    return vote.model_copy(
        update={"changed": {name: pair for name, pair in changed.items() if pair[0] != pair[1]}}
    )


def name_voter(vote: Vote, format_name: Callable[[str], str] = str, *, in_list: bool = False) -> str:
    """Name the user who voted, and the delegator if they voted as a delegate."""
    name = format_name(vote.respondent.name) if vote.respondent else None
    delegator = format_name(vote.represented.name) if vote.represented else None
    return format_actor(name, delegator, in_list=in_list)


def _describe_action(vote: Vote, verb: str, format_name: Callable[[str], str]) -> str:
    name = format_name(vote.respondent.name) if vote.respondent else "somebody"
    return f"{name} {verb} for {format_name(vote.represented.name)}" if vote.represented else f"{name} {verb}"


def _describe_changes(state: RequestState, vote: Vote, secret_fields: Collection[str]) -> str:
    if not vote.changed:
        return ""
    from airflow_handoff.hitl.presentation.corrections import describe_changes

    return describe_changes(state, _include_own_corrections(state, vote), secret_fields)


def _spell_number(count: int) -> str:
    return _NUMBER_WORDS[count] if count < len(_NUMBER_WORDS) else str(count)
