"""Explain why a user cannot answer, in the second person."""

from __future__ import annotations

import re
from collections.abc import Callable

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.hitl.approvers import Ineligible, join_with_and

#: Requests store the reasons of their exclusions as sentences about the user, and have no code for them.
_SECOND_PERSON = {
    r".+ has triggered this run, so another user must decide\.": (
        "You made this request, so someone else must decide."
    ),
    r".+ has decided \S+, so another user must decide this request\.": (
        "You answered an earlier request about this, so someone else must decide."
    ),
}


def address_ineligibility(status: Ineligible, format_name: Callable[[str], str]) -> str:
    """Tell a user why it is not their turn, or why they are excluded."""
    if status.escalated_to:
        names = join_with_and([format_name(user.name) for user in status.escalated_to])
        return f"You can no longer answer, because the request was escalated to {names}."
    if status.starts:
        return f"You cannot answer yet, but may answer {status.starts} if the request is still pending."
    return address_denial(status.reason)


def address_denial(reason: str) -> str:
    """Return a reason as it is shown to the user whom it is about."""
    for pattern, sentence in _SECOND_PERSON.items():
        if re.fullmatch(pattern, reason):
            return sentence
    return capitalize_first(reason)
