"""Explain why a user cannot answer, in the second person."""

from __future__ import annotations

import re

from airflow_handoff._utils.text import capitalize_first

#: Requests store the reasons of their exclusions as sentences about the user, and have no code for them.
_SECOND_PERSON = {
    r".+ has triggered this run, so another user must decide\.": (
        "You triggered this run, so another user must decide."
    ),
    r".+ has decided (\S+), so another user must decide this request\.": (
        r"You decided \1, so another user must decide this request."
    ),
}


def address_denial(reason: str) -> str:
    """Return a reason as it is shown to the user whom it is about."""
    for pattern, sentence in _SECOND_PERSON.items():
        if match := re.fullmatch(pattern, reason):
            return match.expand(sentence)
    return capitalize_first(reason)
