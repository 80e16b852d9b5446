"""Describe what a rejection does in a request that has ``revise``."""

from __future__ import annotations

from airflow_handoff._text import format_count_with_noun
from airflow_handoff.hitl.state import RequestState

REQUESTED_CHANGES = "requested changes"


def _describe_next_draft(state: RequestState) -> str:
    rounds = format_count_with_noun(state.rounds_left, "round")
    return f"asks for a new draft ({rounds} left)"


def describe_plain_rejection(state: RequestState | None) -> str:
    """Explain the option Reject in a channel that has only one button for it, unless it is final."""
    if state is None or not state.rounds_left:
        return ""
    sentence = f"Reject {_describe_next_draft(state)}."
    if state.offers_final_rejection:
        return f"{sentence} To end the review instead, reject on the request page."
    return sentence


def describe_actions(state: RequestState | None, *, is_last_voter: bool = False) -> str:
    """Explain the buttons of the request page that do not approve.

    :param is_last_voter: Whether every other assignee has voted, and too few of them against the draft.
    """
    if state is None or state.policy is None or state.policy.max_rounds == 1:
        return ""
    if not state.rounds_left:
        return "This is the last round, so no more changes can be requested."
    if not state.offers_final_rejection:
        return describe_plain_rejection(state)
    request_changes = f"“Request changes” {_describe_next_draft(state)}"
    required = state.policy.required_rejections
    if is_last_voter:
        return (
            "“Request changes” and “Reject” both end the review, because you are the last to vote and a new "
            f"draft needs {required} votes against this one."
        )
    if required == 1:
        return f"{request_changes}. “Reject” ends the review."
    return (
        f"{request_changes} once {required} reviewers have requested changes or rejected. "
        f"“Reject” ends the review once {required} have rejected."
    )


def describe_passed_edits(state: RequestState, *, is_deciding: bool) -> str:
    """Describe which of a user's edits their request for changes passes on.

    :param is_deciding: Whether their vote would start the next round.
    """
    advice = "Mention them in the comment if they matter."
    if not (state.revisions and state.revisions.takes_review):
        return f"Your edits are not passed on with a request for changes. {advice}"
    if not is_deciding:
        return (
            f"Your edits are not passed on, because your request alone does not start a new round. {advice}"
        )
    sentence = "A request for changes passes on your comment and your valid edits of fields."
    if state.table:
        return f"{sentence} Your edits of the table are not passed on. {advice}"
    return sentence
