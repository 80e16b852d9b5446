"""Count votes and describe the progress toward a quorum."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from itertools import chain
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

from airflow_handoff.hitl.approvers import at_level, level_at, listed
from airflow_handoff.hitl.fields import field_type
from airflow_handoff.hitl.policy import Rules, needed_approvals, unfilled
from airflow_handoff.hitl.presentation.result import editing_fields, is_withheld
from airflow_handoff.hitl.question import APPROVE, PATCH_FIELDS, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import in_patch

#: The maximum number of corrected fields listed individually.
_MAX_CHANGES = 5
_PLAIN_CONTROLS = ("number", "date", "time", "boolean", "choice")
_NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine")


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


def progress(state: RequestState, now: datetime | None = None) -> VoteProgress | None:
    """Return the voting progress, or ``None`` unless the request is an approval with a policy.

    :param now: The time for which to compute the escalation level. Defaults to the stored level.
    """
    rules = state.policy
    votes = state.votes
    if rules is None or state.kind != "approval":
        return None
    level = state.level if now is None else level_at(state, now)
    voted = [vote.counts_for for vote in votes]
    approvals = count(votes, "approved")
    needed = needed_approvals(rules)
    still = missing(rules, votes)
    needs = f" Needs {listed(still)}." if still else ""
    return VoteProgress(
        approvals=approvals,
        required_approvals=needed,
        rejections=count(votes, "rejected"),
        required_rejections=rules.required_rejections,
        missing=still,
        level=level,
        levels=len(rules.levels),
        waiting_for=tuple(one for one in rules.able(at_level(rules, level)) if not one.is_one_of(voted)),
        on_timeout=rules.on_timeout,
        round=state.round,
        sentence=tally(state) + needs,
    )


def tally(state: RequestState) -> str:
    """Describe the votes so far: ``1 of 2: ada approved.``"""
    who = (
        ", ".join(f"{_by(vote)} {vote.verb}{_changes(state, vote)}" for vote in state.votes) or "no votes yet"
    )
    rules = state.policy or Rules()
    return f"{filled(rules, state.votes)} of {needed_approvals(rules)}: {who}."


def filled(rules: Rules, votes: Sequence[Vote]) -> int:
    """Count the filled quorum slots. An approval fills none if only other groups' slots are left."""
    approved = [vote.counts_for for vote in votes if vote.approved]
    return min(len(approved), needed_approvals(rules) - sum(unfilled(rules.groups, approved).values()))


def can_fill(rules: Rules, votes: Sequence[Vote], user: Respondent) -> bool:
    """Return whether an approval by *user* would bring the request closer to its quorum."""
    return filled(rules, (*votes, Vote(chosen_options=(APPROVE,), respondent=user))) > filled(rules, votes)


def describe_vote(state: RequestState, user: Respondent) -> str | None:
    """Describe a user's vote to them: ``you approved; one more is needed.``"""
    vote = state.vote_of(user)
    if vote is None or state.policy is None:
        return None
    who = _by(vote)
    if vote.respondent and vote.respondent.is_same_as(user):
        who = "you"
    for_whom = f" for {vote.on_behalf_of.name}" if who == "you" and vote.on_behalf_of else ""
    still = missing(state.policy, state.votes)
    verb = "is" if len(still) == 1 and still[0].startswith("one") else "are"
    needed = f"{listed(still)} {verb} needed" if still else "it is decided"
    return f"{who} {vote.verb}{for_whom}; {needed}."


def count(votes: Sequence[Vote], verb: str) -> int:
    """Count the votes that ``approved`` or ``rejected``."""
    return sum(vote.verb == verb for vote in votes)


def missing(rules: Rules, votes: Sequence[Vote]) -> tuple[str, ...]:
    """Describe the approvals that are still needed."""
    approved = [vote.counts_for for vote in votes if vote.verb == "approved"]
    slots = unfilled(rules.groups, approved)
    others = needed_approvals(rules) - len(approved) - sum(slots.values())
    found = [f"{_number(number)} more of {name}" for name, number in slots.items()]
    return (*found, *([f"{_number(others)} more"] if others > 0 else []))


def is_exhausted(rules: Rules, votes: Sequence[Vote], level: int) -> bool:
    """Return whether all users who are eligible at *level* or later have voted."""
    now = at_level(rules, level)
    if not now:
        return False
    left = rules.able(chain(now, *(step.people for step in rules.levels[level:])))
    voted = [vote.counts_for for vote in votes if vote.counts_for.is_one_of(left)]
    # Names are not unique, so the number of votes must match too.
    return len(left) <= len(voted) and all(user.is_one_of(voted) for user in left)


def current_votes(state: RequestState) -> tuple[Vote, ...]:
    """Return the votes of this round, including those that a correction superseded."""
    if state.round == 1:
        return (*state.earlier, *state.votes)
    # Votes do not record their round.
    start = state.asked_at
    superseded = (vote for vote in state.earlier if start and vote.responded_at and vote.responded_at > start)
    return (*superseded, *state.votes)


def _by(vote: Vote) -> str:
    name = vote.respondent.name if vote.respondent else "somebody"
    return f"{name} for {vote.on_behalf_of.name}" if vote.on_behalf_of else name


def _changes(state: RequestState, vote: Vote) -> str:
    """Describe a vote's corrections: `` with amount 300 instead of 500``."""
    # The sentence is also sent in messages, and text could be a secret.
    hidden = editing_fields(state) if is_withheld(state) else ()
    form = state.question.form
    shown = {
        name for name in form if name not in hidden and field_type(form[name]).control in _PLAIN_CONTROLS
    }
    changes = [
        f"{name} {_instead(now, was) if name in shown else 'corrected'}"
        for name, (was, now) in vote.changed.items()
        if not (state.table and name in PATCH_FIELDS)
    ]
    steps = dict.fromkeys((one.action, one.row) for one in (in_patch(vote) if state.table else ()))
    for action, number in Counter(action for action, _ in steps).items():
        verb = "corrected" if action == "changed" else action
        changes.append(f"1 row {verb}" if number == 1 else f"{number:,} rows {verb}")
    return f" with {listed(_first(changes, '{} more fields'))}" if changes else ""


def _first(changes: Sequence[str], more: str) -> tuple[str, ...]:
    rest = len(changes) - _MAX_CHANGES
    return (*changes[:_MAX_CHANGES], more.format(rest)) if rest > 0 else tuple(changes)


def _instead(now: Any, was: Any) -> str:
    new, old = (json.dumps(value, ensure_ascii=False) for value in (now, was))
    return new if was is None else f"{new} instead of {old}"


def _number(count: int) -> str:
    return _NUMBERS[count] if count < len(_NUMBERS) else str(count)
