"""The one message of a page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple


class Notice(NamedTuple):
    """The content of the box above a page's title.

    :param lines: The items of a list, each with the URL that it links to or an empty string.
    :param link: The URL and the text of a link.
    :param button: The value and the text of a button of the page's form.
    :param id: The ID of its element. ``notice`` gets the focus, as the result of the user's last step.
    :param assumes_unsent: Whether it becomes wrong as soon as the user has sent an answer.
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


_COLLEAGUE = Notice(
    "warning",
    "A colleague opened this request recently,",
    "and may be answering it. You can still answer.",
    id="taken",
)


def choose_notice(page: Mapping[str, Any]) -> Notice | None:
    """Return the most urgent message of a request's page.

    It ends with the others, because each of them explains a disabled button, a delay or a restored value.
    """
    restriction = page.get("disabled")
    reason = restriction.reason if restriction else ""
    # The receipt says as much to a voter, and the error to a user who has tried.
    is_repeated = page.get("receipt") or reason == getattr(page.get("notice"), "text", None)
    candidates = [
        page.get("notice"),
        page.get("receipt"),
        Notice("neutral", "", reason, id="why") if reason and not is_repeated else None,
        _describe_file_problem(page.get("file_problem")),
        *(
            Notice("warning", f"{hold.headline}.", hold.explanation, id=hold.code)
            for hold in page.get("obstacles", ())
        ),
        page.get("restored"),
    ]
    notices = list(filter(None, candidates))
    if not notices:
        return _COLLEAGUE if page.get("is_taken") else None
    return notices[0]._replace(notes=notices[1:])


def _describe_file_problem(problem: str | None) -> Notice | None:
    return (
        Notice("warning", "", problem, button=("back", "Check again"), id="file-problem") if problem else None
    )
