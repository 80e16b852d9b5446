"""The inbox and the history."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Any
from urllib.parse import urlencode

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import QueryParams
from starlette.responses import RedirectResponse

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.assignees import have_left
from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._store.inbox import Filters, Order
from airflow_handoff.hitl.fields import Formats, field_type
from airflow_handoff.hitl.presentation.markdown import preview
from airflow_handoff.hitl.presentation.result import counts, description, editing_fields, rendered
from airflow_handoff.hitl.tables import authors
from airflow_handoff.hitl.values import shortened
from airflow_handoff.server.caller import Client, User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.html import home, markdown, page_of, render, render_template
from airflow_handoff.server.pages.inbox import batch
from airflow_handoff.server.pages.inbox.history import rows as history_rows
from airflow_handoff.server.pages.localization import days, formats_of
from airflow_handoff.server.pages.request.retry import Retry
from airflow_handoff.server.pages.status import decided_status, requesters_of, status_of, task_result
from airflow_handoff.server.services import quorum
from airflow_handoff.server.services.answers.validation import obstacle
from airflow_handoff.server.services.audit import history
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.lists.runs import Outcome, outcomes_of
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.users.access import Viewer

router = APIRouter()

TITLES: Mapping[inbox.View, str] = {
    "mine": "For me",
    "votes": "Partly approved",
    "all": "All",
    "asked": "My requests",
    "history": "History",
}
_ORDERS: Mapping[Order, str] = {
    "oldest": "Oldest",
    "newest": "Newest",
    "deadline": "Due date",
    "dag": "Dag",
    "subject": "Title",
}
_TERMS = ("dag", "run_id", "text", "approver")
#: Searching older requests is slow on a large database, so users widen the range themselves.
_HISTORY_DAYS = 30
#: Deadlines within this time are highlighted.
_URGENT = timedelta(days=1)


@dataclass(frozen=True)
class ListQuery:
    """The filters, order and page of a list, as given in its URL."""

    view: inbox.View = "mine"
    dag: str = ""
    run_id: str = ""
    text: str = ""
    approver: str = ""
    order: Order = "oldest"
    per_page: int = 25
    page: int = 1
    #: The first and last day of the history, as ISO dates in *zone*. ``None`` stands for the default.
    since: str | None = None
    until: str = ""
    zone: tzinfo = timezone.utc

    @property
    def filters(self) -> Filters:
        """The filters for the database query. May block on the database."""
        since, until = days(self.since or "", self.until, self.zone)
        terms: Any = {name: getattr(self, name) for name in _TERMS}
        usernames = users.matching(self.approver) if self.approver else ()
        return Filters(**terms, usernames=usernames, since=since, until=until)

    @property
    def offset(self) -> int:
        """The number of requests before this page."""
        return (self.page - 1) * self.per_page

    def encode(self, **changed: Any) -> str:
        """Return the query of this list, with some values changed."""
        values = {**vars(self), **changed}
        del values["zone"]
        # The order is always included, because the history has a different default.
        retained = {name for name in values if name == "order" or values[name] != getattr(ListQuery, name)}
        return urlencode({name: value for name, value in values.items() if name in retained})

    def at(self, number: int) -> str:
        """Return the query of one request in this list, by its position starting at 1."""
        return urlencode({"list": self.encode(per_page=1, page=number)})


@router.get("/")
async def to_the_inbox(request: Request) -> Response:
    """Go to the inbox."""
    return RedirectResponse(f"{home(request)}/inbox", 302)


@router.get("/inbox")
def show_inbox(request: Request, user: User, sent: str = "", results: str = "") -> Response:
    """Show the pending requests, and the result of the user's previous action."""
    summary = forms.unsealed(results, _batch_of(user)) if results else None
    content = {"notice": forms.read_notice(sent, user), "results": summary and batch.Summary(*summary)}
    return _list(request, user, _read(request.query_params), **content)


@router.get("/history")
def show_history(request: Request, user: User) -> Response:
    """Show the closed requests."""
    return _list(request, user, history_query(request))


def history_query(request: Request) -> ListQuery:
    """Parse the history's query string. Without a first day, it covers the last :data:`_HISTORY_DAYS`."""
    given = request.query_params
    zone = formats_of(request).zone
    query = _read(given, view="history", zone=zone)
    until = given.get("until", "")
    recent = datetime.now(zone).date() - timedelta(days=_HISTORY_DAYS)
    return replace(query, since=given.get("since", "" if query.run_id or until else str(recent)), until=until)


@router.get("/next")
def show_next(request: Request, user: User, sent: str = "") -> Response:
    """Redirect to the request at a position in a list, or to the list if there are no more."""
    asked = _read(QueryParams(request.query_params.get("list", "")))
    more = f"&{urlencode({'sent': sent})}" if sent else ""
    found = _found(user, replace(asked, per_page=1)).requests
    if not found:
        return RedirectResponse(f"{home(request)}/inbox?{asked.encode(per_page=25, page=1)}{more}", 303)
    return RedirectResponse(f"{page_of(request, found[0].record)}&{asked.at(asked.page)}{more}", 303)


def navigation(request: Request, answered: OpenRequest | None = None) -> dict[str, str]:
    """Return the Back and Skip links of a request page that was opened from a list.

    :param answered: The page's request, if the user has answered it. The next one may then have its position.
    """
    if (query := request.query_params.get("list")) is None:
        return {}
    asked = _read(QueryParams(query))
    is_listed = answered is None or (asked.view == "all" and inbox.is_pending(answered))
    return {
        "list": urlencode({"list": query}),
        "back": f"{home(request)}/inbox?{asked.encode(per_page=25, page=1)}",
        "skip": f"{home(request)}/next?{asked.at(asked.page + 1 if is_listed else asked.page)}",
        "skip_label": "Next request" if answered else "Skip to next",
    }


def _read(query: QueryParams, **fixed: Any) -> ListQuery:
    """Parse the query string of a list, ignoring invalid values."""
    values: dict[str, Any] = {"order": "newest"} if fixed else {}
    for name, raw in query.items():
        value = raw.replace("\0", "").strip()[:1000]
        if (
            name in _TERMS
            or (name == "view" and value in inbox.VIEWS)
            or (name == "order" and value in _ORDERS)
        ):
            values[name] = value
        elif name in ("page", "per_page") and value.isascii() and value.isdecimal() and len(value) < 7:
            values[name] = max(1, min(int(value), 200 if name == "per_page" else 10**6))
    return ListQuery(**{**values, **fixed})


def _found(user: Any, query: ListQuery) -> inbox.Listed:
    return inbox.listed(user, query.view, query.filters, query.order, query.per_page, query.offset)


def _list(request: Request, user: Any, query: ListQuery, **content: Any) -> Response:
    if query.view == "history" and query.since is None:
        query = history_query(request)
    content |= _closed(request, user, query) if query.view == "history" else _current(request, user, query)
    return render(
        request,
        "list.html",
        400 if content.get("invalid") else 200,
        **users.header(user),
        titles=TITLES,
        orders=_ORDERS,
        query=query,
        title_counts=Counter(row["subject"] for row in content["rows"]),
        first=query.offset + 1,
        mark=forms.mark(_batch_of(user)),
        **content,
    )


def _closed(request: Request, user: Any, query: ListQuery) -> dict[str, Any]:
    try:
        filters = query.filters
    except ApiError as error:
        return {"rows": [], "total": 0, "invalid": True, "notice": {"kind": "bad", "title": error.detail}}
    found = history.listed(user, filters, query.order, query.per_page, query.offset)
    return {
        "rows": list(history_rows(request, found.attempts, users.Names(user))),
        "total": found.total,
        "capped": found.capped,
        "is_auditor": apiserver.may_access(user, "GET", "AUDIT_LOG", None),
    }


def _current(request: Request, user: Any, query: ListQuery) -> dict[str, Any]:
    found = _found(user, query)
    first = query.offset + 1
    selectable = query.view != "asked"
    formats = formats_of(request)
    outcomes = {} if selectable else outcomes_of(found.requests)
    abandoned = have_left([one.record.row.assignees if one.record.row else () for one in found.requests])
    out_of_reach = quorum.warnings(found.requests)
    rows = []
    viewer = Viewer(user)
    shown = {one.record.dag_id for one in found.requests if selectable}
    viewer.assume_permission(permitted_dags(user, shown, inbox.READ, inbox.ANSWER))
    names = users.Names(user)
    requesters = requesters_of(found.requests)
    for index, one in enumerate(found.requests):
        row = _row(one.once_counted(), formats, abandoned[index], names)
        row |= {"url": page_of(request, one.record), "requester": names[requesters[index]]}
        if out_of_reach[index] and row["status"].kind == "pending":
            row |= {"warning": row["warning"] or "Quorum cannot be met", "notes": [out_of_reach[index]]}
        if selectable:
            row |= _selection(one, viewer, formats) | {"url": f"{row['url']}&{query.at(first + index)}"}
        elif row["status"].kind != "pending":
            row |= _answer(one, outcomes.get(one.record.ti_id), names)
        rows.append(row)
    uses = Counter(option for one in found.requests for option in one.question.options)
    options = [option for option, _ in uses.most_common()]
    return {"rows": rows, "total": found.total, "capped": found.capped, "options": options}


def _batch_of(user: Any) -> str:
    return f"batch:{user.get_id()}"


def _row(request: OpenRequest, formats: Formats, abandoned: bool, names: users.Names) -> dict[str, Any]:
    status = status_of(request, names)
    state = request.state
    row = {
        "subject": request.question.subject,
        "task_key": request.task_key,
        "started_at": request.record.started_at,
        "status": status,
    }
    if status.kind != "pending":
        return row
    undelivered = "No one was notified" if state and state.undelivered and state.undelivered.nobody else ""
    return row | {
        "preview": _preview(request, formats),
        "deadline": request.deadline,
        "urgent": request.deadline is not None and request.deadline - datetime.now(timezone.utc) < _URGENT,
        "warning": "No active assignee" if abandoned else undelivered,
    }


def _preview(request: OpenRequest, formats: Formats) -> str:
    question = request.question
    state = request.state
    result = request.state.result if request.state else None
    # After a correction, a body still has the original values.
    is_outdated = state is not None and result is None and authors.described(state)
    if state is not None and state.files:
        parts = [counts(state.table, formats)] if state.table else []
        number = len(state.attachments)
        parts += [f"{number} attachment{'s' if number > 1 else ''}"] if number else []
        text = f"{description(state)}\n\n{rendered(result, formats) if result else ''}"
    else:
        parts = []
        text = request.content(formats)
    parts += [] if is_outdated else [preview(text[: batch.MAX_SOURCE])]
    shown = editing_fields(state) if state and result and not result.is_outdated else ()
    for name, field in question.form.items():
        if name not in shown and isinstance(field.value, str | int | float) and field.value != "":
            kind = field_type(field)
            parts.append(f"{kind.label(name)}: {kind.display(field.value, formats)}")
    return shortened(" · ".join(filter(None, parts)), batch.MAX_BODY)


def _selection(request: OpenRequest, viewer: Viewer, formats: Formats) -> dict[str, Any]:
    denied = obstacle(request, viewer)
    reason = batch.needs_review(request)
    return {
        "selection": batch.pack(request),
        "needs_review": reason,
        "body": "" if reason else markdown(request.content(formats)),
        "denied": denied.why if set(denied.options) >= set(request.question.options) else "",
    }


def _answer(request: OpenRequest, outcome: Outcome | None, names: users.Names) -> dict[str, Any]:
    row = request.record.row
    if row is None or row.responded_at is None:
        return {}
    return {
        "subject": row.subject,
        "status": decided_status(outcome, status_of(request, names), names),
        "answered_at": row.responded_at,
        "deadline": None,
        "result": task_result(request, outcome),
    }


@router.post("/inbox")
async def answer_many(request: Request, user: User, airflow: Client) -> Response:
    """Answer the selected requests, then redirect so that a reload does not submit them again."""
    sent = await forms.sent_by(request)
    query = _read(request.query_params)
    forms.check_mark(sent, _batch_of(user))
    results = await batch.answer(
        sent, user, airflow, lambda one: f"{page_of(request, one.record)}&{query.at(1)}"
    )
    earlier = forms.unsealed(sent.get("results", ""), _batch_of(user)) or [sent["option"]]
    summary = batch.Summary(*earlier).plus([one for one in results.values() if not one.is_delayed])
    url = f"{home(request)}/inbox?{query.encode()}"
    sealed = forms.sealed(summary, _batch_of(user))
    if not (delayed := [packed for packed, one in results.items() if one.is_delayed]):
        return RedirectResponse(f"{url}&results={sealed}", 303)
    fields = [(name, sent.get(name, "")) for name in ("mark", "option", "comment")]
    fields += [("results", sealed), *(("request", packed) for packed in delayed)]
    title = f"{len(delayed)} {'answers are' if delayed[1:] else 'answer is'} not saved yet."
    retry = Retry(title, results[delayed[0]].text, url, fields)
    so_far = summary if summary.saved or summary.errors or summary.skipped else None
    response = await run_in_threadpool(_list, request, user, query, retry=retry, results=so_far)
    response.status_code = 425
    return response


@router.get("/badge.svg")
def badge(user: User, fresh: str = "") -> Response:
    """Render the navigation icon with the number of requests waiting for the user."""
    number = inbox.number_for(user, is_fresh=bool(fresh))
    return Response(render_template("badge.svg", number=number), media_type="image/svg+xml")
