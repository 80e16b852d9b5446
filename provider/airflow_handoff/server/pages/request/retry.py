"""Resubmit a delayed answer from its page, so that the approver submits it only once."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Retry(NamedTuple):
    """The content of ``_retry.html``.

    :param fields: The form to submit. It must have the markers of the question that the user saw, so that a
        correction in the meantime is not approved, and the same values, so that the answer keeps its ticket.
    """

    title: str
    reason: str
    action: str
    fields: Sequence[tuple[str, str]]
