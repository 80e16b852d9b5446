"""Describe what a rejection does in a request that has ``revise``."""

from __future__ import annotations

from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import count_outstanding_votes, count_votes

REQUESTED_CHANGES = "requested changes"


def describe_objection(rejection: Vote) -> str:
    """Return what the voter of a rejection that started a round has done."""
    return "rejected the previous draft" if rejection.final else "asked for changes"


def _is_next_rejection_deciding(state: RequestState) -> bool:
    """Return whether one more rejection ends the round."""
    return count_votes(state.votes, "rejected") + 1 >= state.required_rejections


def _is_new_draft_out_of_reach(state: RequestState) -> bool:
    """Return whether only one vote is left, which cannot complete the required rejections."""
    if state.policy is None or _is_next_rejection_deciding(state):
        return False
    return count_outstanding_votes(state.policy, state.votes, state.level) == 1


def _is_ending_out_of_reach(state: RequestState) -> bool:
    """Return whether even a final rejection starts the next round, because of requests for changes."""
    final_count = sum(vote.final for vote in state.votes)
    return _is_next_rejection_deciding(state) and final_count + 1 < state.required_rejections


def _describe_rejections(state: RequestState | None, *, has_two_buttons: bool, has_voted: bool) -> str:
    """Explain what a vote against the draft does, if the request has rounds."""
    if state is None or state.policy is None or state.policy.max_rounds == 1:
        return ""
    if not state.rounds_left:
        return "This is the last round, so no more changes can be requested."
    required = state.required_rejections
    if not has_voted and _is_new_draft_out_of_reach(state):
        subject = "“Request changes” and “Reject” both end" if has_two_buttons else "Reject ends"
        return (
            f"{subject} the review, because only one vote is left and a new draft needs {required} votes "
            "against this one."
        )
    new_draft = f"a new draft ({format_count_with_noun(state.rounds_left, 'round')} left)"
    if not has_voted and _is_ending_out_of_reach(state):
        subject = "“Request changes” and “Reject” both ask" if has_two_buttons else "Reject asks"
        return f"{subject} for {new_draft}, because changes have already been requested."
    effect = f"asks for {new_draft}"
    ending = "ends the review"
    if required > 1:
        effect += f" once {required} reviewers have requested changes or rejected"
        ending += f" once {required} have rejected"
    if has_two_buttons:
        return f"“Request changes” {effect}. “Reject” {ending}."
    if state.offers_final_rejection:
        return f"Reject {effect}. To end the review instead, reject on the request page."
    return f"Reject {effect}."


def describe_plain_rejection(state: RequestState | None) -> str:
    """Explain the option Reject in a channel that has only one button for it."""
    return _describe_rejections(state, has_two_buttons=False, has_voted=False)


def describe_actions(state: RequestState | None, *, has_voted: bool = True) -> str:
    """Explain the buttons of the request page that do not approve.

    :param has_voted: Whether the reader would only replace their vote.
    """
    has_two_buttons = state is not None and state.offers_final_rejection
    return _describe_rejections(state, has_two_buttons=has_two_buttons, has_voted=has_voted)


def describe_passed_edits(state: RequestState) -> str:
    """Describe which of a user's edits their request for changes passes on."""
    advice = "Mention them in the comment if they matter."
    if not (state.revisions and state.revisions.takes_review):
        return f"Your edits are not passed on with a request for changes. {advice}"
    if not _is_next_rejection_deciding(state):
        return (
            f"Your edits are not passed on, because your request alone does not start a new round. {advice}"
        )
    sentence = "A request for changes passes on your comment and your edits of fields that have no error."
    if state.table:
        return f"{sentence} Your edits of the table are not passed on. {advice}"
    return sentence
