"""The inbox and the history: lists of requests, the way from one to the next, and one answer to many.

One answer to many is for what the list shows whole: a request with a form, say, is left out and named.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import textwrap
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple
from urllib.parse import urlencode
from uuid import UUID

from fastapi import Request, Response
from fastapi.routing import APIRouter
from pydantic import TypeAdapter
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import QueryParams
from starlette.responses import RedirectResponse

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.inbox import Filters, Order, have_left
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.markdown import as_text
from airflow_handoff.hitl.question import COMMENT, REJECT, Question
from airflow_handoff.hitl.votes import progress
from airflow_handoff.server.caller import Client, User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import drawn, home, page_of, render
from airflow_handoff.server.pages.view import followed_by, stands
from airflow_handoff.server.services import inbox
from airflow_handoff.server.services.answer import AnswerService
from airflow_handoff.server.services.request import OpenRequest, Place, RequestStatus
from airflow_handoff.server.services.runs import outcomes_of
from airflow_handoff.server.services.validation import Submission, obstacle

router = APIRouter()

#: Answers in one batch, and how many of them are given at once.
MAX_BATCH, AT_ONCE = 200, 8
_TITLES: Mapping[inbox.View, str] = {
    "mine": "Waiting for me",
    "votes": "I may still vote",
    "all": "Anyone's",
    "asked": "I have asked for",
    "history": "History",
}
_ORDERS: Mapping[Order, str] = {
    "oldest": "oldest first",
    "newest": "newest first",
    "deadline": "by deadline",
    "dag": "by Dag",
    "subject": "by subject",
}
#: Longer reasons, such as a list of forty options, are cut; the request's page has them whole.
_MAX_REASON = 240
#: Characters of a body that a list shows, and that are rendered for it.
_MAX_BODY, _READ = 240, 2_000
#: Requests of a batch that are named after it: they travel in an address.
_MOST_NAMED = 20
#: A request whose time is up sooner is marked.
_SOON = timedelta(days=1)


class Result(NamedTuple):
    """The result for one request of a batch.

    :param text: why it was not taken, or how far a vote is.
    :param page: where to read and answer one that was left out.
    """

    taken: bool
    text: str
    page: str = ""


class Summary(NamedTuple):
    """What a reader is told after a batch."""

    option: str
    taken: int
    votes: int
    refused: Sequence[str]
    unread: Sequence[tuple[str, str]]
    unnamed: int

    @classmethod
    def of(cls, option: str, results: Sequence[Result]) -> Summary:
        """Count what was taken, and name the first of the others."""
        taken = [one for one in results if one.taken]
        unread = [(one.text, one.page) for one in results if one.page]
        refused = [one.text for one in results if not (one.taken or one.page)]
        named, listed = refused[:_MOST_NAMED], unread[: max(_MOST_NAMED - len(refused), 0)]
        votes, left = sum(bool(one.text) for one in taken), len(results) - len(taken)
        return cls(option, len(taken), votes, named, listed, left - len(named) - len(listed))


class Ticked(NamedTuple):
    """A ticked request and the question that its reader saw; before 0.2 without iteration."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int
    ti_id: str
    digest: str
    iteration: int | None = None


_TICKED = TypeAdapter(Ticked)


@dataclass(frozen=True)
class ListQuery:
    """The filters, order and page of a list, as in its address."""

    view: inbox.View = "mine"
    dag: str = ""
    run_id: str = ""
    text: str = ""
    order: Order = "oldest"
    per_page: int = 25
    page: int = 1

    def query(self, **changed: Any) -> str:
        """Return the query of this list, with some values changed."""
        values = {**asdict(self), **changed}
        # The history has an order of its own where none is given.
        kept = {name for name in values if name == "order" or values[name] != getattr(ListQuery, name)}
        return urlencode({name: value for name, value in values.items() if name in kept})

    def at(self, number: int) -> str:
        """Return the query of one request in this list, by its number from 1 on."""
        return urlencode({"list": self.query(per_page=1, page=number)})


@router.get("/")
async def to_the_inbox(request: Request) -> Response:
    """Go to the inbox."""
    return RedirectResponse(f"{home(request)}/inbox", 302)


@router.get("/inbox")
def show_inbox(request: Request, user: User, sent: bool = False, results: str = "") -> Response:
    """Show what waits, after a batch with its results."""
    told = forms.unsealed(results, _batch_of(user)) if results else None
    return _list(request, user, _read(request.query_params), sent=sent, results=told and Summary(*told))


@router.get("/history")
def show_history(request: Request, user: User) -> Response:
    """Show what was answered, and by whom."""
    return _list(request, user, _read(request.query_params, view="history"))


@router.get("/next")
def show_next(request: Request, user: User, sent: bool = False) -> Response:
    """Go to a request by its place in a list, or back to the list from its end."""
    asked, more = _read(QueryParams(request.query_params.get("list", ""))), "&sent=1" if sent else ""
    found = _found(user, replace(asked, per_page=1)).requests
    if not found:
        return RedirectResponse(f"{home(request)}/inbox?{asked.query(per_page=25, page=1)}{more}", 303)
    return RedirectResponse(f"{page_of(request, found[0].record)}&{asked.at(asked.page)}{more}", 303)


def way_on(request: Request) -> dict[str, str]:
    """Return where a request's page leads, if it was opened from a list: back, and past this request."""
    if (query := request.query_params.get("list")) is None:
        return {}
    asked = _read(QueryParams(query))
    return {
        "list": urlencode({"list": query}),
        "back": f"{home(request)}/inbox?{asked.query(per_page=25, page=1)}",
        "skip": f"{home(request)}/next?{asked.at(asked.page + 1)}",
    }


def _read(query: QueryParams, **fixed: Any) -> ListQuery:
    """Read the query of a list, ignoring what is invalid: a filter never ends in an error."""
    values: dict[str, Any] = {"order": "newest"} if fixed else {}
    for name, raw in query.items():
        value = raw.replace("\0", "").strip()[:1000]
        if (
            name in ("dag", "run_id", "text")
            or (name == "view" and value in inbox.VIEWS)
            or (name == "order" and value in _ORDERS)
        ):
            values[name] = value
        elif name in ("page", "per_page") and value.isascii() and value.isdecimal() and len(value) < 7:
            values[name] = max(1, min(int(value), 200 if name == "per_page" else 10**6))
    return ListQuery(**{**values, **fixed})


def _found(user: Any, asked: ListQuery) -> inbox.Listed:
    filters = Filters(dag_ids=(), dag=asked.dag, run_id=asked.run_id, text=asked.text)
    return inbox.listed(
        user, asked.view, filters, asked.order, asked.per_page, (asked.page - 1) * asked.per_page
    )


def _list(request: Request, user: Any, asked: ListQuery, **told: Any) -> Response:
    found, first = _found(user, asked), (asked.page - 1) * asked.per_page + 1
    left = outcomes_of(found.requests) if asked.view in ("asked", "history") else None
    alone = have_left([one.record.row.assignees if one.record.row else () for one in found.requests])
    rows = [
        {
            "request": one,
            "packed": pack(one),
            "address": page_of(request, one.record),
            "alone": alone[number - first] and one.status is RequestStatus.OPEN,
        }
        | (
            {"became": followed_by(one, left.get(one.record.ti_id)), "stands": stands(one)}
            if left is not None
            else _open_row(one, user, asked.at(number))
        )
        for number, one in enumerate(found.requests, first)
    ]
    # The most common options first.
    options = Counter(option for one in found.requests for option in one.question.options)
    return render(
        request,
        "list.html",
        who=user.get_name(),
        titles=_TITLES,
        orders=_ORDERS,
        asked=asked,
        rows=rows,
        total=found.total,
        first=first,
        options=[option for option, _ in options.most_common()],
        mark=forms.mark(_batch_of(user)),
        **told,
    )


def _batch_of(user: Any) -> str:
    return f"batch:{user.get_id()}"


def _open_row(found: OpenRequest, user: Any, place: str) -> dict[str, Any]:
    """Return what the list shows of an open request beside its rows.

    :param place: the query that names its place in the list.
    """
    question, met, state = found.question, obstacle(found, user), found.state
    counted = progress(state) if state else None
    if counted and counted.required_approvals == 1 and not (state and state.votes):
        counted = None  # The first answer decides, as anywhere else.
    deadline = found.deadline
    return {
        "place": place,
        "body": textwrap.shorten(_in_a_line(question), _MAX_BODY, placeholder=" …"),
        "needs": needed(found),
        "counted": counted.sentence if counted else "",
        "soon": deadline is not None and deadline - datetime.now(timezone.utc) < _SOON,
        "barred": met.why if set(met.options) >= set(question.options) else "",
    }


def _in_a_line(question: Question) -> str:
    lines = (" ".join(line.split()) for line in as_text((question.body or "")[:_READ]).splitlines())
    return " · ".join(line.removeprefix("- ") for line in lines if line.strip(" -"))


def needed(asked: OpenRequest, option: str = "") -> str:
    """Return what keeps a request out of a batch: more than its row shows, or than an option answers."""
    question = asked.question
    if question.form:
        return "has a form"
    needed = asked.state.policy.comment if asked.state and asked.state.policy else None
    if needed == "required" or (needed == "required_on_reject" and option == REJECT):
        return "needs a comment of its own"
    is_whole = len(question.body or "") <= _READ and len(_in_a_line(question)) <= _MAX_BODY
    return "" if is_whole else "has more to read"


def pack(request: OpenRequest) -> str:
    """Encode a request and the question that was read as the value of a checkbox."""
    record = request.record
    facts = Ticked(*record.coordinates[:4], record.ti_id, request.digest, record.iteration)
    return base64.urlsafe_b64encode(json.dumps(facts).encode()).decode().rstrip("=")


def unpack(text: str) -> tuple[Place, dict[str, Any]]:
    """Decode the value of a checkbox."""
    try:
        facts = _TICKED.validate_json(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)), strict=True)
        UUID(facts.ti_id)
    except ValueError:
        raise ApiError(400, "The list of what is to be answered cannot be read.") from None
    return Place(*facts[:4], facts.iteration), {"ti_id": facts.ti_id, "digest": facts.digest}


def _ticked(
    ticked: Sequence[str], user: Any
) -> tuple[dict[str, tuple[OpenRequest, dict[str, Any]]], dict[str, bool]]:
    """Read the ticked requests and what was seen of them; invalid values are reported as they are answered.

    :returns: with them, for which Dags *user* may answer.
    """
    seen = {}
    for packed in ticked:
        with contextlib.suppress(ApiError):
            seen[packed] = unpack(packed)
    # By attempt: to look for many places in a large mapped task takes seconds.
    read = {place: records.read_attempt(said["ti_id"]) for place, said in seen.values()}
    rows = [record for record in read.values() if record]
    rows += records.read_requests([place for place, record in read.items() if record is None])
    found = {one.place: one for one in (OpenRequest.leniently(record) for record in rows if record.row)}
    dag_ids = {place.dag_id for place, _ in seen.values()}
    may = {dag_id: apiserver.may_access(user, "PUT", "HITL_DETAIL", dag_id) for dag_id in dag_ids}
    return {packed: (found[place], said) for packed, (place, said) in seen.items() if place in found}, may


@router.post("/inbox")
async def answer_many(request: Request, user: User, airflow: Client) -> Response:
    """Give the same answer to all ticked requests that the list shows whole, each with its own result."""
    sent = await forms.sent_by(request)
    forms.check_mark(sent, f"batch:{user.get_id()}")
    ticked = list(dict.fromkeys(sent.getlist("request")))
    option, comment = sent.get("option", ""), sent.get("comment", "").strip()
    if not ticked or not option:
        raise ApiError(400, "Tick at least one request and choose an answer.")
    if len(ticked) > MAX_BATCH:
        raise ApiError(400, f"{len(ticked)} requests are ticked: answer at most {MAX_BATCH} at once.")
    asked, may = await run_in_threadpool(_ticked, ticked, user)
    asked_list, service = _read(request.query_params), AnswerService.configured()
    at_once = asyncio.Semaphore(AT_ONCE)

    def given(expected: Mapping[str, Any]) -> Submission:
        return Submission(user, (option,), {COMMENT: comment} if comment else {}, "inbox", expected)

    together = {
        packed: (known, given(expected))
        for packed, (known, expected) in asked.items()
        if may[known.record.dag_id] and not needed(known, option)
    }
    taken = dict(zip(together, await service.answer_together(list(together.values())), strict=True))

    async def one(packed: str) -> Result:
        if done := taken.get(packed):
            return Result(True, done.progress or "")
        name = ""
        try:
            place, expected = unpack(packed)
            if not may[place.dag_id]:
                raise ApiError(403, f"You may not answer requests of the Dag {place.dag_id}.")
            known, _ = asked.get(packed, (None, None))
            name = f"{known.record.row.subject if known and known.record.row else ''} ({place})"
            if known and (needs := needed(known, option)):
                page = f"{page_of(request, known.record)}&{asked_list.at(1)}"
                return Result(False, f"{name} {needs}", page)
            async with at_once:
                alone = await service.answer(place, given(expected), airflow)
        except HandoffError as refused:
            reason = textwrap.shorten(str(refused), _MAX_REASON, placeholder=" …")
            return Result(False, f"{name}: {reason}" if name else reason)
        return Result(True, alone.progress or "")

    results = forms.sealed(Summary.of(option, await asyncio.gather(*map(one, ticked))), _batch_of(user))
    # A reload of the page that follows sends nothing again.
    return RedirectResponse(f"{home(request)}/inbox?{asked_list.query()}&results={results}", 303)


@router.get("/badge.svg")
def badge(user: User) -> Response:
    """Draw the icon of the navigation, with the number of requests that wait for the reader."""
    number = inbox.number_for(user)
    return Response(drawn("badge.svg", number=number), media_type="image/svg+xml")
