"""The one message of a page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

NOT_SAVED = "Your answer was not saved."


class Notice(NamedTuple):
    """The content of the box above a page's title.

    :param lines: The items of a list, each with the URL that it links to or an empty string.
    :param link: The URL and the text of a link.
    :param button: The value and the text of a button of the page's form.
    :param id: The ID of its element. ``notice`` gets the focus, as the result of the user's last step.
    :param assumes_unsent: Whether it becomes wrong as soon as the user has sent an answer.
    :param is_local: Whether it concerns the input on this page, so that a new page would lack it.
    :param notes: The other messages that it ends with.
    """

    kind: Literal["good", "bad", "warning", "neutral"]
    title: str
    text: str = ""
    lines: Sequence[tuple[str, str]] = ()
    link: tuple[str, str] | None = None
    button: tuple[str, str] | None = None
    id: str = "notice"
    assumes_unsent: bool = False
    is_local: bool = False
    notes: Sequence[Notice] = ()

    @classmethod
    def from_confirmation(cls, confirmation: Mapping[str, Any]) -> Notice:
        """Convert what the previous page has passed in the URL."""
        link = (confirmation["back"], "View that request") if confirmation.get("back") else None
        return cls("good", confirmation["title"], confirmation["text"], link=link)


class Retry(NamedTuple):
    """The content of ``_retry.html``, which resubmits a delayed answer so that its user submits it once.

    :param fields: The form to submit. It must have the markers of the question that the user saw, so that a
        correction in the meantime is not approved, and the same values, so that the answer keeps its ticket.
    """

    title: str
    reason: str
    action: str
    fields: Sequence[tuple[str, str]]
