"""The parts of the request page that only a request with ``revise`` has."""

from __future__ import annotations

from typing import Any

from airflow_handoff.hitl.presentation import rounds
from airflow_handoff.hitl.question import REJECT, drop_comment
from airflow_handoff.hitl.votes import count_votes
from airflow_handoff.server.services.users.access import Access


def build_actions(access: Access) -> dict[str, Any]:
    """Return the sentences beside the buttons, and whether the user can still make a rejection final."""
    state = access.request.state
    content: dict[str, Any] = {"round_actions": rounds.describe_actions(state)}
    if state is None or state.policy is None or not state.offers_final_rejection:
        return content
    own_vote = state.find_vote(access.respondent)
    has_requested_changes = own_vote is not None and not (own_vote.approved or own_vote.final)
    content["may_finalize"] = access.denial is None and has_requested_changes
    if drop_comment(state.question.form) and REJECT not in access.closed_options:
        is_deciding = count_votes(state.votes, "rejected") + 1 >= state.policy.required_rejections
        content["passed_edits"] = rounds.describe_passed_edits(state, is_deciding=is_deciding)
    return content
