"""Tell a user why a request that they have answered is waiting for them again."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.vote_rounds import list_current_votes, list_starting_rejections
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.table.corrections import FormCorrection
from airflow_handoff.server.services.users.display_names import DisplayNames


def explain_return(
    state: RequestState, user: Respondent, corrections: Sequence[FormCorrection], names: DisplayNames
) -> Notice | None:
    """Name the correction that has cancelled the user's approval, or the draft that they have asked for."""

    def is_own(vote: Vote) -> bool:
        return vote.respondent is not None and vote.respondent.is_same_as(user)

    if state.find_vote(user):
        return None
    votes = list_current_votes(state)
    own_positions = [position for position, vote in enumerate(votes) if is_own(vote)]
    if not own_positions:
        has_asked = any(map(is_own, list_starting_rejections(state)))
        return Notice("neutral", "The new draft is here.", id="returned") if has_asked else None
    later_votes = votes[own_positions[-1] + 1 :]
    correctors = [vote.respondent.name for vote in later_votes if vote.changed and vote.respondent]
    if not correctors:
        return None
    own_names = {vote.respondent.name for vote in votes if vote.respondent and is_own(vote)}
    text = _describe_replaced_value(corrections, own_names, names)
    text = text or f"{names[correctors[-1]]} made a correction after your answer."
    return Notice("warning", "Your answer is needed again.", text, id="returned")


def _describe_replaced_value(
    corrections: Sequence[FormCorrection], own_names: Collection[str], names: DisplayNames
) -> str:
    """Describe how a colleague has changed a short value that the user had entered, if one has."""
    own_values = {(change.label, change.after) for by, change, _ in corrections if by in own_names}
    for position, (by, change, undoes) in enumerate(corrections):
        was_own = undoes in own_names or (change.label, change.before) in own_values
        is_short = change.before and not (change.texts or change.files) and change.before != change.after
        if by and by not in own_names and was_own and is_short:
            later = [step for step in corrections[position:] if step.change.label == change.label]
            if later[-1].change.after == change.before:  # It is the user's value again.
                continue
            authors = join_with_and(list(dict.fromkeys(names[step.by] for step in later if step.by)))
            return f"{authors} changed your {change.before} to {later[-1].change.after} ({change.label})."
    return ""
