"""Answering by a signed link: a GET shows a page and does nothing; the page's form answers once.

A link does what its person may do now: nothing for somebody who has left.
"""

from __future__ import annotations

import functools
import hashlib
import math
from dataclasses import dataclass, replace
from datetime import datetime, timezone
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import QueryParams

from airflow_handoff._store import records
from airflow_handoff.hitl.token import LinkClaim, LinkRefused
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import Rate
from airflow_handoff.server.pages import forms, view
from airflow_handoff.server.pages.html import home, render
from airflow_handoff.server.scope import HELD_QUERY
from airflow_handoff.server.services import audit, signing
from airflow_handoff.server.services.answer import MAX_VOTE_ATTEMPTS, AnswerService
from airflow_handoff.server.services.request import OpenRequest, Place, RequestStatus
from airflow_handoff.server.services.respondents import SignedUser, barred

router = APIRouter()
_OFF = "This Airflow takes no answers by link: log in and answer from the list of requests."
_GONE = (
    "The question of this link is not open any more: it was answered and went on, or asked again. "
    "A new message brings a new link."
)


#: Cached: the key may come from a command, which unknown must not be able to start.
_keys = functools.cache(signing.link_keys)
#: Invalid links by caller, and answers by link.
_STRANGERS, _ANSWERS = Rate(), Rate()


def _slow_down(rate: Rate, caller: str) -> None:
    if wait := rate.wait(caller):
        raise ApiError(429, "Too many tries: wait a little.", retry_after=math.ceil(wait))


@dataclass(frozen=True)
class Opened:
    """A valid link."""

    token: str
    claim: LinkClaim
    person: SignedUser

    @property
    def digest(self) -> str:
        """A hash that stands for the token where the token must not appear."""
        return hashlib.sha256(self.token.encode()).hexdigest()


def _open(request: Request, token: str, *, reads: bool = False) -> Opened:
    """Verify a link; one whose time is over still *reads* what has become of its request."""
    if not (keys := _keys()):
        raise ApiError(404, _OFF)
    try:
        claim = keys.read(token, datetime.now(timezone.utc))
    except LinkRefused as refused:
        if refused.expired and reads:
            claim = keys.read(token, datetime.min.replace(tzinfo=timezone.utc))
            late = Opened(token, claim, SignedUser.of(claim))
            if _asked(late).status in (RequestStatus.ANSWERED, RequestStatus.OVER):
                return late
        # Only invalid links count: behind a proxy many people share an address.
        _slow_down(_STRANGERS, request.client.host if request.client else "")
        raise ApiError(410 if refused.expired else 403, str(refused)) from None
    return Opened(token, claim, SignedUser.of(claim))


def _asked(link: Opened) -> OpenRequest:
    """Return the request of a link.

    If the attempt is over, or the person may not answer any more, the question is not shown either.
    """
    record = records.read_attempt(link.claim.ti_id)
    if record is None:
        raise ApiError(410, _GONE)
    if reason := barred(link.person, record.dag_id):
        raise ApiError(403, reason, code="barred")
    asked = OpenRequest.of(record)
    if asked.state is not None:
        if not asked.state.signed_links:
            raise ApiError(403, "This request takes no answers by link: log in to answer it.")
        is_meant = asked.digest == link.claim.digest
    else:
        # Before a task has parked there is nothing to answer.
        is_over = asked.status in (RequestStatus.ANSWERED, RequestStatus.OVER)
        is_meant = is_over and _was_answered(record, link.claim)
    if not is_meant and asked.status is RequestStatus.OVER and record.row and not record.row.responded_at:
        raise ApiError(410, view.end_of(asked))
    if not is_meant:
        raise ApiError(410, _GONE)
    return asked


def _was_answered(record: records.RequestRecord, claim: LinkClaim) -> bool:
    """Check that the answer in the row is for the link's question: an attempt may ask several people.

    Once the task has gone on, only the audit log tells.
    """
    if record.row is None:
        return False
    place = Place(*record.coordinates)
    lines = audit.lines_of(place, audit.ANSWER, limit=MAX_VOTE_ATTEMPTS, since=record.row.created_at)
    facts = map(audit.facts_of, lines)
    return any((one.get("ti_id"), one.get("digest")) == (claim.ti_id, claim.digest) for one in facts)


@router.api_route("/link", methods=["GET", "HEAD"])
def show_link(request: Request) -> Response:
    """Show the request of a link. Nothing else happens, however often mail scanners look."""
    token = QueryParams(request.scope.get(HELD_QUERY, b"")).get("token", "")
    link = _open(request, token, reads=True)
    return _page(request, _asked(link), link)


def _page(request: Request, asked: OpenRequest, link: Opened, status: int = 200, **rest: Any) -> Response:
    page = view.build(
        asked,
        link.person,
        only=link.claim.option,
        action=f"{home(request)}/link",
        mark=forms.mark(f"link:{link.digest}"),
        token=link.token,
        **rest,
    )
    return render(request, "answer.html", status, page=page, who=link.claim.person.name, by_link=True)


@router.post("/link")
async def answer_link(request: Request) -> Response:
    """Take the answer of the link's person from the page's form, once."""
    if request.scope.get(HELD_QUERY):
        # Our page sends the token in the form: addresses end up in logs.
        raise ApiError(400, "Open the link, then answer on its page.")
    sent = await forms.sent_by(request)
    link = await run_in_threadpool(_open, request, sent.get("token", ""))
    forms.check_mark(sent, f"link:{link.digest}")
    _slow_down(_ANSWERS, link.digest)
    asked = await run_in_threadpool(_asked, link)
    only = link.claim.option
    try:
        if only is not None and sent.getlist("option") != [only]:
            raise ApiError(403, f"This link is for {only!r} only.")
        # The link, not the form, says which question it answers.
        expected = {"ti_id": link.claim.ti_id, "digest": link.claim.digest}
        given = replace(forms.given(link.person, sent, asked, "link"), expected=expected)
        await AnswerService.configured().answer(asked.place, given)
    except ApiError as refused:
        again, shown = await run_in_threadpool(_asked, link), {"sent": sent, "refused": refused}
        return await run_in_threadpool(_page, request, again, link, refused.status, **shown)
    return await run_in_threadpool(_taken, request, link, asked)


def _taken(request: Request, link: Opened, asked: OpenRequest) -> Response:
    record = records.read_attempt(asked.record.ti_id)
    now = OpenRequest.leniently(record) if record is not None else asked
    return _page(request, now, link, notice={"kind": "good", "title": "Your answer was taken."})
