"""Explain why a request cannot get enough approvals. These functions block on the database."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime, timezone

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff._store import xcoms
from airflow_handoff.hitl.approvers import at_level, level_at, listed, open_to
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import missing
from airflow_handoff.server.services.request import OpenRequest


def warnings(requests: Sequence[OpenRequest]) -> list[str]:
    """Return for each pending request why its quorum is out of reach, or an empty string."""
    states = [one.once_counted().state for one in requests]
    states = [one if one and one.policy and needed_approvals(one.policy) > 1 else None for one in states]
    names = {name for state in states if state for user in open_to(state) for name in (user.id, user.name)}
    active = apiserver.known_users(names) if names else None
    return [_warning(state, active) if state and active is not None else "" for state in states]


def _warning(state: RequestState, active: Collection[str]) -> str:
    rules = state.policy
    now = datetime.now(timezone.utc)
    if rules is None or not (current := at_level(rules, level := level_at(state, now))):
        return ""
    delegations = [one for one in (*state.delegations, *state.reassignments) if now < one.until]

    def can_vote(slot: Respondent) -> bool:
        delegates = (one.receiver for one in delegations if one.delegator in slot.known_by)
        return any(name in active for name in (slot.id, slot.name, *delegates))

    approvals = [vote for vote in state.votes if vote.approved]
    slots = rules.able((*current, *(user for step in rules.levels[level:] for user in step.people)))
    slots = tuple(slot for slot in slots if not slot.is_one_of(vote.counts_for for vote in approvals))
    possible = [Vote(chosen_options=(APPROVE,), respondent=slot) for slot in slots if can_vote(slot)]
    inactive = [slot.name for slot in slots if not can_vote(slot)]
    if not inactive or not missing(rules, (*approvals, *possible)):
        return ""
    return (
        f"This request cannot get enough approvals, because {listed(inactive)} "
        f"{'have' if inactive[1:] else 'has'} no active account. Ask an Airflow administrator to reassign it."
    )


def why_not_opened(request: OpenRequest) -> str:
    """Return why a task failed instead of opening its request, if it has recorded that."""
    if request.record.state != "failed":
        return ""
    reason = xcoms.read_xcoms_of([request.record], keys.XCom.NOT_OPENED).get(request.task_key)
    return f"This request could not be opened: {reason}" if isinstance(reason, str) else ""
