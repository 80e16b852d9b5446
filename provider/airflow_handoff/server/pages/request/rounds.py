"""The parts of the request page that only a request with ``revise`` has."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation import rounds
from airflow_handoff.hitl.question import REJECT, drop_comment
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.pages.request.round_changes import RoundChanges, compare_with_previous_round
from airflow_handoff.server.services.audit.round_entries import read_starting_entry
from airflow_handoff.server.services.users.access import Access


class RoundActions(NamedTuple):
    """What a user's vote against the draft does.

    :param may_finalize: Whether they can still make their request for changes a final rejection.
    :param passed_edits: Which of their edits ``revise`` gets.
    """

    explanation: str
    may_finalize: bool = False
    passed_edits: str = ""


def read_changes(task_key: TaskKey, state: RequestState, formats: Formats) -> RoundChanges | None:
    """Return the changes since the previous round. Blocks on the database."""
    return compare_with_previous_round(state, formats, read_starting_entry(task_key, state))


def build_actions(state: RequestState, access: Access) -> RoundActions:
    """Return the sentences beside the buttons, and whether the user can still make a rejection final."""
    own_vote = state.find_vote(access.respondent)
    explanation = rounds.describe_actions(state, has_voted=own_vote is not None)
    if not state.offers_final_rejection:
        return RoundActions(explanation)
    has_requested_changes = own_vote is not None and not (own_vote.approved or own_vote.final)
    may_finalize = access.denial is None and has_requested_changes
    if REJECT in access.closed_options or not drop_comment(state.question.form):
        return RoundActions(explanation, may_finalize)
    return RoundActions(explanation, may_finalize, rounds.describe_passed_edits(state))
