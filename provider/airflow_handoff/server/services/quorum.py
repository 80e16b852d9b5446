"""Explain why a request cannot get enough approvals. These functions block on the database."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

from airflow_handoff.hitl.approvers import (
    compute_escalation_level,
    list_users_at_level,
)
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import has_quorum


def find_missing_voters(state: RequestState, can_answer: Callable[[Respondent], bool]) -> list[Respondent]:
    """Return the assignees who cannot answer, if the quorum is out of reach without them."""
    rules = state.policy
    if rules is None or needed_approvals(rules) <= 1:
        return []
    now = datetime.now(UTC)
    level = compute_escalation_level(state, now)
    current_assignees = list_users_at_level(rules, level)
    if not current_assignees:
        return []
    delegations = [
        delegation for delegation in (*state.delegations, *state.reassignments) if now < delegation.until
    ]

    def can_vote(slot: Respondent) -> bool:
        delegates = (
            delegation.receiver for delegation in delegations if delegation.delegator in slot.known_by
        )
        return can_answer(slot) or any(can_answer(Respondent.from_value(name)) for name in delegates)

    approvals = [vote for vote in state.votes if vote.approved]
    later_assignees = [user for step in rules.levels[level:] for user in step.people]
    eligible_users = rules.able((*current_assignees, *later_assignees))
    approvers = [vote.counts_for for vote in approvals]
    slots = [user for user in eligible_users if not user.is_one_of(approvers)]
    missing_voters = []
    for slot in slots:
        if not can_vote(slot):
            missing_voters.append(slot)
            continue
        approvals.append(Vote(chosen_options=(APPROVE,), respondent=slot))
        if has_quorum(rules, approvals):
            return []
    return missing_voters
