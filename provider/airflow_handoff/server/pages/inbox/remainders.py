"""Say what is left for the user after an answer, or at the end of "Review one by one"."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.services.lists.inbox import Count

#: polling.js hides this element once the list has another length.
_ELEMENT_ID = "remainder"


class Remainder(NamedTuple):
    """The requests that a list still has when none can be chosen for the user.

    :param taken: How many of them colleagues have reserved.
    :param seen: How many of them the user has moved past.
    :param filled: How many of them do not need the user's approval, because their group has approved.
    """

    taken: int
    seen: int
    filled: int = 0

    def build_notices(self, build_review_url: Callable[..., str]) -> list[Notice]:
        """Say why the review has ended, and how to continue it.

        :param build_review_url: Returns the URL that starts it again, with some values of the list changed.
        """
        title = "1 request is left." if sum(self) == 1 else f"{sum(self):,} requests are left."
        notices = []
        if self.seen or self.taken:
            link = (build_review_url(), "Start again" if self.seen else "Check again")
            notices.append(Notice("neutral", title, self._describe_skipped(), link=link, id=_ELEMENT_ID))
        if self.filled:
            part = self._name_part(self.filled)
            text = f"Your group has already approved {part}, so your approval is not needed there."
            link = (build_review_url(filled=1), "Review anyway")
            notices.append(Notice("neutral", "" if notices else title, text, link=link, id="filled"))
        return notices

    def _describe_skipped(self) -> str:
        seen = f"You have already seen {self._name_part(self.seen)}."
        colleagues = "A colleague" if self.taken == 1 else "Colleagues"
        taken = f"{colleagues} opened {self._name_part(self.taken)} recently."
        return " ".join(text for text, count in ((seen, self.seen), (taken, self.taken)) if count)

    def _name_part(self, count: int) -> str:
        if count < sum(self):
            return f"{count:,}"
        return "it" if count == 1 else "all of them"


def describe_waiting_requests(count: Count, inbox_url: str | None) -> Notice:
    """Say how many requests are waiting for the user.

    :param inbox_url: The URL of their list, unless the page shows that.
    """
    if not count.total:
        return Notice("neutral", "", "No requests are waiting for you.", id=_ELEMENT_ID)
    subject = "1 request is" if count.total == 1 else f"{count} requests are"
    link = (inbox_url, "Show it" if count.total == 1 else "Show them") if inbox_url else None
    return Notice("neutral", "", f"{subject} still waiting for you.", link=link, id=_ELEMENT_ID)
