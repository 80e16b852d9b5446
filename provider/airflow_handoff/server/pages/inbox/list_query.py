"""What the URL of a list says: its filters, its order, and the user's place in it."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields, replace
from datetime import UTC, tzinfo
from typing import Any
from urllib.parse import urlencode

from starlette.datastructures import QueryParams
from starlette.requests import Request

from airflow_handoff._store.inbox import Order, RequestFilters, RequestKey, split_search_text
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.localization import parse_date_range
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.lists.next_request import SHORT_ID_CHARS, abbreviate_id

ORDERS: Mapping[Order, str] = {
    "oldest": "Oldest",
    "newest": "Newest",
    "deadline": "Due date",
    "dag": "Process",
    "subject": "Title",
}
_SEARCH_FIELDS = ("dag", "run_id", "text", "approver")
#: With more, a redirect could exceed the 4 KB that proxies allow for the headers of a response.
MAX_SEEN = 150
_PATTERNS = {"seen": re.compile(r"[A-Za-z0-9_-]+"), "left": re.compile(r"[0-9]{1,7}\+?")}


@dataclass(frozen=True)
class ListQuery:
    """The filters, order and page of a list, as given in its URL."""

    view: inbox.View = "mine"
    dag: str = ""
    run_id: str = ""
    text: str = ""
    approver: str = ""
    #: In the view ``all``, the user whose answer is needed.
    assignee: str = ""
    #: In the view ``asked``, 1 omits closed requests.
    pending: int = 0
    #: During "Review one by one", 1 lets an answer lead to the request of another run.
    review: int = 0
    #: During "Review one by one", 1 also leads to the requests that the user's group has already approved.
    filled: int = 0
    #: The short IDs of the requests that the user has moved past, without separators.
    seen: str = ""
    #: The number of requests that the list had when the user opened one, such as ``12`` or ``100+``.
    left: str = ""
    order: Order = "oldest"
    per_page: int = 25
    page: int = 1
    #: The first and last day of the history, as ISO dates in *zone*. ``None`` stands for the default.
    since: str | None = None
    until: str = ""
    zone: tzinfo = UTC

    @property
    def filters(self) -> RequestFilters:
        """The filters for the database query. May block on the database."""
        since, until = parse_date_range(self.since or "", self.until, self.zone)
        terms: Any = {name: getattr(self, name) for name in _SEARCH_FIELDS}
        usernames, user_ids = users.identify_approvers(self.approver) if self.approver else ([], [])
        awaited_names = users.list_lowercase_aliases(self.assignee) if self.assignee else frozenset()
        return RequestFilters(
            **terms,
            usernames=usernames,
            user_ids=user_ids,
            awaited_names=awaited_names,
            is_pending=bool(self.pending),
            since=since,
            until=until,
            usernames_by_word={word: users.search_usernames(word) for word in split_search_text(self.text)},
        )

    @property
    def is_filtered(self) -> bool:
        """Whether the user has searched, or has followed a link to some of the requests."""
        return any(getattr(self, name) for name in (*_SEARCH_FIELDS, "assignee"))

    @property
    def offset(self) -> int:
        """The number of requests before this page."""
        return (self.page - 1) * self.per_page

    def encode(self, **overrides: Any) -> str:
        """Return the query of this list, with some values changed."""
        values = {field.name: getattr(self, field.name) for field in fields(self)} | overrides
        del values["zone"]
        # The order is always included, because the history has a different default.
        retained = {name for name in values if name == "order" or values[name] != getattr(ListQuery, name)}
        return urlencode({name: value for name, value in values.items() if name in retained})

    def encode_first_page(self) -> str:
        """Return the query of the list to which a request page leads back."""
        return self.encode(per_page=ListQuery.per_page, page=1, review=0, filled=0, seen="", left="")

    def encode_position(self, **overrides: Any) -> str:
        """Return the query parameter of :func:`read_position`. In it, each ``page`` is one request."""
        return urlencode({"list": self.encode(per_page=1, **overrides)})

    def count_left(self, count: inbox.Count) -> ListQuery:
        """Return a copy with the number of requests in the list."""
        return replace(self, left=str(count))

    def has_seen(self, ti_id: str) -> bool:
        """Return whether the user has moved past a request."""
        return abbreviate_id(ti_id) in self._seen_ids

    def mark_seen(self, ti_id: str) -> ListQuery:
        """Return a copy in which the user has moved past a request."""
        if self.has_seen(ti_id):
            return self
        seen = self.seen + abbreviate_id(ti_id)
        if len(self._seen_ids) < MAX_SEEN:
            return replace(self, seen=seen)
        # Starting after the forgotten request makes it come last.
        return replace(self, seen=seen[SHORT_ID_CHARS:], page=self.page + 1)

    def forget_unlisted(self, keys: Iterable[RequestKey]) -> ListQuery:
        """Return a copy that remembers only the requests which the list still has."""
        unlisted_ids = set(self._seen_ids)
        for key in keys:
            if not unlisted_ids:
                break
            unlisted_ids.discard(abbreviate_id(key.ti_id))
        listed_ids = [short_id for short_id in self._seen_ids if short_id not in unlisted_ids]
        return replace(self, seen="".join(listed_ids))

    @functools.cached_property
    def _seen_ids(self) -> list[str]:
        starts = range(0, len(self.seen), SHORT_ID_CHARS)
        return [self.seen[start : start + SHORT_ID_CHARS] for start in starts]


def parse_list_query(query: QueryParams, **overrides: Any) -> ListQuery:
    """Parse the query string of a list, ignoring invalid values."""
    has_closed_requests = bool(overrides) or query.get("view") == "asked"
    values: dict[str, Any] = {"order": "newest"} if has_closed_requests else {}
    for name, raw in query.items():
        value = raw.replace("\0", "").strip()[:1000]
        if (
            name in (*_SEARCH_FIELDS, "assignee")
            or (name == "view" and value in inbox.VIEWS)
            or (name == "order" and value in ORDERS)
            or (name in _PATTERNS and _PATTERNS[name].fullmatch(value))
        ):
            values[name] = value
        elif name in ("pending", "review", "filled") and value == "1":
            values[name] = 1
        elif name in ("page", "per_page") and value.isascii() and value.isdecimal() and len(value) < 7:
            maximum = 200 if name == "per_page" else 10**6
            values[name] = max(1, min(int(value), maximum))
    return ListQuery(**{**values, **overrides})


def read_position(request: Request) -> ListQuery | None:
    """Return the list from which the user has come to a page, if any."""
    text = request.query_params.get("list")
    if text is None:
        return None
    return parse_list_query(QueryParams(text))
