"""Count votes and describe the progress toward a quorum."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from itertools import chain

from pydantic import BaseModel, ConfigDict, Field

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.approvers import at_level, level_at, listed
from airflow_handoff.hitl.fields import field_type
from airflow_handoff.hitl.policy import Rules, needed_approvals, unfilled
from airflow_handoff.hitl.presentation.result import editing_fields, is_withheld
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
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
    voters = [vote.counts_for for vote in votes]
    approvals = count(votes, "approved")
    needed = needed_approvals(rules)
    missing_approvals = missing(rules, votes)
    needs_sentence = f" Needs {listed(missing_approvals)}." if missing_approvals else ""
    return VoteProgress(
        approvals=approvals,
        required_approvals=needed,
        rejections=count(votes, "rejected"),
        required_rejections=rules.required_rejections,
        missing=missing_approvals,
        level=level,
        levels=len(rules.levels),
        waiting_for=tuple(user for user in rules.able(at_level(rules, level)) if not user.is_one_of(voters)),
        on_timeout=rules.on_timeout,
        round=state.round,
        sentence=tally(state) + needs_sentence,
    )


def tally(state: RequestState) -> str:
    """Describe the votes so far: ``1 of 2: ada approved.``"""
    descriptions = [f"{_by(vote)} {vote.verb}{_changes(state, vote)}" for vote in state.votes]
    summary = ", ".join(descriptions) or "no votes yet"
    rules = state.policy or Rules()
    return f"{filled(rules, state.votes)} of {needed_approvals(rules)}: {summary}."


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
    action = f"{_by(vote)} {vote.verb}"
    if vote.respondent and vote.respondent.is_same_as(user):
        action = f"you {vote.verb}"
        if vote.on_behalf_of:
            action += f" for {vote.on_behalf_of.name}"
    missing_count = needed_approvals(state.policy) - filled(state.policy, state.votes)
    if missing_count == 0:
        return f"{action}; it is decided."
    verb = "is" if missing_count == 1 else "are"
    return f"{action}; {listed(missing(state.policy, state.votes))} {verb} needed."


def count(votes: Sequence[Vote], verb: str) -> int:
    """Count the votes that ``approved`` or ``rejected``."""
    return sum(vote.verb == verb for vote in votes)


def missing(rules: Rules, votes: Sequence[Vote]) -> tuple[str, ...]:
    """Describe the approvals that are still needed."""
    approved = [vote.counts_for for vote in votes if vote.verb == "approved"]
    slots = unfilled(rules.groups, approved)
    others = needed_approvals(rules) - len(approved) - sum(slots.values())
    phrases = [f"{_number(number)} more of {name}" for name, number in slots.items()]
    if others > 0:
        phrases.append(f"{_number(others)} more")
    return tuple(phrases)


def is_exhausted(rules: Rules, votes: Sequence[Vote], level: int) -> bool:
    """Return whether all users who are eligible at *level* or later have voted."""
    current_users = at_level(rules, level)
    if not current_users:
        return False
    eligible_users = rules.able(chain(current_users, *(step.people for step in rules.levels[level:])))
    voters = [vote.counts_for for vote in votes if vote.counts_for.is_one_of(eligible_users)]
    # Names are not unique, so the number of votes must match too.
    return len(eligible_users) <= len(voters) and all(user.is_one_of(voters) for user in eligible_users)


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
    printable_fields = {
        name for name in form if name not in hidden and field_type(form[name]).control in _PLAIN_CONTROLS
    }
    changes = []
    for name, (old_value, new_value) in vote.changed.items():
        if state.table and name in PATCH_FIELDS:
            continue
        if name in printable_fields:
            changes.append(f"{name} {_instead(new_value, old_value)}")
        else:
            changes.append(f"{name} corrected")
    if state.table:
        changes += _describe_row_changes(vote)
    if not changes:
        return ""
    if len(changes) > _MAX_CHANGES:
        changes = [*changes[:_MAX_CHANGES], f"{len(changes) - _MAX_CHANGES} more fields"]
    return f" with {listed(changes)}"


def _describe_row_changes(vote: Vote) -> list[str]:
    """Return phrases such as ``2 rows excluded``."""
    row_actions = dict.fromkeys((correction.action, correction.row) for correction in in_patch(vote))
    phrases = []
    for action, row_count in Counter(action for action, _ in row_actions).items():
        verb = "corrected" if action == "changed" else action
        noun = "row" if row_count == 1 else "rows"
        phrases.append(f"{row_count:,} {noun} {verb}")
    return phrases


def _instead(new_value: object, old_value: object) -> str:
    text = json.dumps(new_value, ensure_ascii=False)
    if old_value is not None:
        text += f" instead of {json.dumps(old_value, ensure_ascii=False)}"
    return text


def _number(count: int) -> str:
    return _NUMBERS[count] if count < len(_NUMBERS) else str(count)
