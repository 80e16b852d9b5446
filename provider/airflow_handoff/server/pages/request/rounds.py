"""The parts of the request page that only a request with ``revise`` has."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.display import Change, format_changes, get_default_values
from airflow_handoff.hitl.presentation import rounds
from airflow_handoff.hitl.presentation.field_changes import FieldChange, list_field_changes
from airflow_handoff.hitl.presentation.result import get_description
from airflow_handoff.hitl.question import REJECT, Vote, drop_comment
from airflow_handoff.hitl.rounds import ReviewComment, list_comments
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import count_votes, have_all_voted, list_current_votes
from airflow_handoff.server.services.users.access import Access


class RoundChanges(NamedTuple):
    """How a draft differs from that of the previous round.

    :param comments: Those of the rejections that asked for it.
    :param edits: What the last of them passed on to ``revise``, which may have ignored it, with the author.
    :param texts: The old and the new body or text result, if they differ.
    :param note: What is not compared, or that nothing has changed.
    """

    comments: list[ReviewComment]
    edits: list[tuple[str, Change]]
    texts: list[tuple[str, str]]
    fields: list[FieldChange]
    note: str


def compare_with_previous_round(state: RequestState, formats: Formats) -> RoundChanges | None:
    """Compare the masked drafts, if the task has stored the previous one."""
    revisions = state.revisions
    if revisions is None or revisions.previous_body is None:
        return None
    comments = [
        comment
        for comment in list_comments(state, votes=())
        if comment.round == state.round - 1 and not comment.approved
    ]
    texts = [(revisions.previous_body, get_description(state))]
    fields = []
    note = "The table is not compared." if state.table else ""
    result = state.result
    if result and result.value is not None and revisions.previous_result is not None:
        old_fields = _split_result(revisions.previous_result)
        new_fields = _split_result(result.value)
        if _is_lone_text(old_fields) and _is_lone_text(new_fields):
            texts.append((old_fields["value"], new_fields["value"]))
        else:
            fields = list_field_changes(old_fields, new_fields, json.loads(result.types), formats)
    elif result:
        note = "The result is not compared."
    texts = [(old, new) for old, new in texts if old != new]
    if not (texts or fields or note):
        note = f"The {'result' if result else 'text'} looks the same as before."
    if MASK in (revisions.previous_result or ""):
        note = f"{note} Masked values are not compared.".lstrip()
    return RoundChanges(comments, _list_passed_edits(state, formats), texts, fields, note)


def _list_passed_edits(state: RequestState, formats: Formats) -> list[tuple[str, Change]]:
    """Describe the masked edits of the previous round's last vote, unless the draft has exactly those."""
    current_votes = list_current_votes(state)
    vote = next((vote for vote in reversed(state.earlier) if vote not in current_votes), None)
    if vote is None or vote.approved or vote.respondent is None:
        return []
    old_values = {name: old for name, (old, _) in vote.changed.items()}
    draft = get_default_values(state.question.form)
    new_values = {name: new for name, (_, new) in vote.changed.items() if new != draft.get(name)}
    changes = format_changes(state.question.form, old_values, new_values, formats)
    return [(vote.respondent.name, change) for change in changes]


def _split_result(shown_json: str) -> dict[str, Any]:
    value = json.loads(shown_json)
    return value if isinstance(value, dict) else {"value": value}


def _is_lone_text(fields: dict[str, Any]) -> bool:
    return fields.keys() == {"value"} and isinstance(fields["value"], str)


def build_actions(access: Access) -> dict[str, Any]:
    """Return the sentences beside the buttons, and whether the user can still make a rejection final."""
    state = access.request.state
    content: dict[str, Any] = {"round_actions": rounds.describe_actions(state)}
    if state is None or state.policy is None or not state.offers_final_rejection:
        return content
    own_vote = state.find_vote(access.respondent)
    has_requested_changes = own_vote is not None and not (own_vote.approved or own_vote.final)
    content["may_finalize"] = access.denial is None and has_requested_changes
    if REJECT in access.closed_options:
        return content
    is_deciding = count_votes(state.votes, "rejected") + 1 >= state.policy.required_rejections
    rejection = Vote(chosen_options=(REJECT,), respondent=access.respondent)
    if not is_deciding and have_all_voted(state.policy, (*state.votes, rejection), state.level):
        content["round_actions"] = rounds.describe_actions(state, is_last_voter=True)
    if drop_comment(state.question.form):
        content["passed_edits"] = rounds.describe_passed_edits(state, is_deciding=is_deciding)
    return content


def build_content(access: Access, formats: Formats) -> dict[str, Any]:
    """Return the actions, and the changes since the previous round."""
    state = access.request.state
    changes = compare_with_previous_round(state, formats) if state else None
    return {**build_actions(access), "round_changes": changes}
