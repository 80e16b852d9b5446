"""Find the ``ask()`` call that a recovered answer or timeout belongs to."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.recovery import Call
from airflow_handoff.hitl.state import RequestState


class EqualCallsMoved(Exception):
    """Raised if several replies match a call, and its position does not tell which is its own."""


def select_replies(unused_replies: Sequence[PastEvent], state: RequestState, call: Call) -> list[PastEvent]:
    """Return the replies to a call, oldest first, or else those that match and do not record their call.

    A reply belongs to a call by name and digest, so it follows a question that has moved. Only equal calls
    are told apart by their position.

    :raises EqualCallsMoved: If those have moved.
    """
    matching = [
        reply for reply in unused_replies if reply.identifies_question and reply.matches_question(state)
    ]
    in_same_once = [reply for reply in matching if reply.once_names in (None, call.once_names)]
    named = [reply for reply in in_same_once if reply.call_name == call.name]
    unidentified = [reply for reply in matching if reply.call_name is None]
    if not named:
        return unidentified
    first_position = min(reply.question_number or 0 for reply in named)
    first_replies = [reply for reply in named if reply.question_number == first_position]
    if first_position == call.position:
        return first_replies
    # A question that repeated an earlier one is never the first of its kind, whatever that one showed before.
    if unidentified or first_replies[-1].is_repeated:
        return unidentified
    if len(first_replies) < len(named):
        raise EqualCallsMoved
    return first_replies
