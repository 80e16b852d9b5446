"""Explain why a request cannot get enough approvals. These functions block on the database."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime, timezone

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff._store import xcoms
from airflow_handoff.hitl.approvers import (
    compute_escalation_level,
    join_with_and,
    list_assignees_and_delegates,
    list_users_at_level,
)
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import has_quorum
from airflow_handoff.server.services.request import StoredRequest


def find_quorum_warnings(requests: Sequence[StoredRequest]) -> list[str]:
    """Return for each pending request why its quorum is out of reach, or an empty string."""
    states = [_get_state_with_quorum(request) for request in requests]
    names: set[str] = set()
    for state in states:
        if state is None:
            continue
        for user in list_assignees_and_delegates(state):
            names.update((user.id, user.name))
    warnings = [""] * len(states)
    if not names:
        return warnings
    active_names = apiserver.filter_known_users(names)
    if active_names is None:  # The auth manager cannot list users.
        return warnings
    for index, state in enumerate(states):
        if state is not None:
            warnings[index] = _describe_unreachable_quorum(state, active_names)
    return warnings


def _get_state_with_quorum(request: StoredRequest) -> RequestState | None:
    """Return the state of a request, or ``None`` unless it needs several approvals."""
    state = request.copy_with_vote_counted().state
    if state and state.policy and needed_approvals(state.policy) > 1:
        return state
    return None


def _describe_unreachable_quorum(state: RequestState, active_names: Collection[str]) -> str:
    rules = state.policy
    now = datetime.now(timezone.utc)
    if rules is None:
        return ""
    level = compute_escalation_level(state, now)
    current_assignees = list_users_at_level(rules, level)
    if not current_assignees:
        return ""
    delegations = [
        delegation for delegation in (*state.delegations, *state.reassignments) if now < delegation.until
    ]

    def can_vote(slot: Respondent) -> bool:
        delegates = (
            delegation.receiver for delegation in delegations if delegation.delegator in slot.known_by
        )
        return any(name in active_names for name in (slot.id, slot.name, *delegates))

    approvals = [vote for vote in state.votes if vote.approved]
    later_assignees = [user for step in rules.levels[level:] for user in step.people]
    eligible_users = rules.able((*current_assignees, *later_assignees))
    approvers = [vote.counts_for for vote in approvals]
    slots = [user for user in eligible_users if not user.is_one_of(approvers)]
    possible_votes = [Vote(chosen_options=(APPROVE,), respondent=slot) for slot in slots if can_vote(slot)]
    inactive_names = [slot.name for slot in slots if not can_vote(slot)]
    if not inactive_names or has_quorum(rules, (*approvals, *possible_votes)):
        return ""
    verb = "have" if len(inactive_names) > 1 else "has"
    return (
        f"This request cannot get enough approvals, because {join_with_and(inactive_names)} "
        f"{verb} no active account. Ask an Airflow administrator to reassign it."
    )


def read_not_opened_reason(request: StoredRequest) -> str:
    """Return why a task failed instead of opening its request, if it has recorded that."""
    if request.record.state != "failed":
        return ""
    reason = xcoms.read_task_xcoms([request.record], keys.XCom.NOT_OPENED).get(request.task_key)
    if not isinstance(reason, str):
        return ""
    return f"This request could not be opened: {reason}"
