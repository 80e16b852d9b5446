"""Lead a user from one request of a list to the next: "Review one by one" and "Answer later"."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain, islice
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlencode

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.responses import RedirectResponse

from airflow_handoff._store.inbox import RequestKey
from airflow_handoff.server.caller import User
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import build_page_url, get_base_path, join_query
from airflow_handoff.server.pages.inbox.list_query import ListQuery, read_position
from airflow_handoff.server.pages.inbox.remainders import Remainder
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.lists.next_request import RequestQueue
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

router = APIRouter()


class Navigation(NamedTuple):
    """The links of a request page that was opened from a list.

    :param position: The query parameter that keeps the user's place in the list.
    :param left: How many requests the list had when the user came here, as a phrase.
    """

    position: str
    back: str
    skip: str
    skip_label: str
    left: str


@router.get("/next")
def show_next(request: Request, user: User, sent: str = "") -> Response:
    """Reserve the user's next request of a list and redirect to it, or to the list if there is none."""
    position = read_position(request) or ListQuery()
    notice_query = urlencode({"sent": sent}) if sent else ""
    listed = inbox.list_keys(user, position.view, position.filters, position.order)
    position = position.forget_unlisted(listed.candidates)
    queue = _build_queue(user, listed, position)
    chosen = queue.reserve_first_free()
    if chosen is not None:
        position = position.count_left(listed.count_requests())
        url = join_query(build_page_url(request, chosen.record), position.encode_position(), notice_query)
        return RedirectResponse(url, 303)
    remainder_query = ""
    if keys := list(listed):
        seen_count = sum(position.has_seen(key.ti_id) for key in keys)
        remainder = Remainder(len(keys) - seen_count - queue.filled_count, seen_count, queue.filled_count)
        remainder_query = f"rest={forms.sign_value(remainder, _get_audience(user))}"
    return RedirectResponse(join_query(build_list_url(request, position), remainder_query, notice_query), 303)


def _build_queue(user: BaseUser, listed: inbox.ListedKeys, position: ListQuery) -> RequestQueue:
    """Return the requests of a list that the user has not moved past."""
    start = position.page - 1
    # The requests before the one at which the user has started come last.
    keys = _drop_seen(chain(islice(listed, start, None), islice(listed, start)), position)
    includes_filled = bool(position.filled)
    if position.view in inbox.PERSONAL_VIEWS:
        return RequestQueue(user, keys, includes_filled=includes_filled)
    own_keys: Iterable[RequestKey] = ()
    if position.review:  # Otherwise the user is only browsing the list.
        own_keys = _drop_seen(inbox.list_keys(user, "mine", position.filters, position.order), position)
    return RequestQueue(user, own_keys, keys, includes_filled=includes_filled)


def _drop_seen(keys: Iterable[RequestKey], position: ListQuery) -> Iterator[RequestKey]:
    return (key for key in keys if not position.has_seen(key.ti_id))


def read_remainder(parameter: str, user: BaseUser) -> Remainder | None:
    """Return what :func:`show_next` has passed to the list, if anything."""
    counts = forms.read_signed_value(parameter, _get_audience(user))
    return Remainder(*counts) if counts else None


def _get_audience(user: BaseUser) -> str:
    return f"remainder:{user.get_id()}"


def build_list_url(request: Request, position: ListQuery) -> str:
    """Return the URL of the list to which a request page leads back."""
    return f"{get_base_path(request)}/inbox?{position.encode_first_page()}"


def build_next_url(
    request: Request, position: ListQuery, stored_request: StoredRequest, *, is_awaited: bool
) -> str:
    """Return the URL that moves on from a request.

    :param is_awaited: Whether the request still needs the user's answer.
    """
    # A personal list drops any other request by itself, and has it again after a correction or a revision.
    if is_awaited or position.view not in inbox.PERSONAL_VIEWS:
        position = position.mark_seen(stored_request.record.ti_id)
    return f"{get_base_path(request)}/next?{replace(position, left='').encode_position()}"


def build_navigation(
    request: Request, stored_request: StoredRequest, *, is_answered: bool
) -> Navigation | None:
    """Return the links of a request page, if it was opened from a list.

    :param is_answered: Whether the user has answered the request.
    """
    position = read_position(request)
    if position is None:
        return None
    is_awaited = stored_request.is_pending and not is_answered
    left = ""
    if is_awaited and position.left:
        left = "1 request left" if position.left == "1" else f"{position.left} requests left"
    return Navigation(
        position=position.encode_position(),
        back=build_list_url(request, position),
        skip=build_next_url(request, position, stored_request, is_awaited=is_awaited),
        skip_label="Answer later" if is_awaited else "Next request",
        left=left,
    )
