"""The inbox and the history."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone, tzinfo
from typing import TYPE_CHECKING, Any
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

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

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

    def encode(self, **overrides: Any) -> str:
        """Return the query of this list, with some values changed."""
        values = {**vars(self), **overrides}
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
    parameters = request.query_params
    zone = formats_of(request).zone
    query = _read(parameters, view="history", zone=zone)
    until = parameters.get("until", "")
    default_since = ""
    if not query.run_id and not until:
        default_since = str(datetime.now(zone).date() - timedelta(days=_HISTORY_DAYS))
    return replace(query, since=parameters.get("since", default_since), until=until)


@router.get("/next")
def show_next(request: Request, user: User, sent: str = "") -> Response:
    """Redirect to the request at a position in a list, or to the list if there are no more."""
    list_query = _read(QueryParams(request.query_params.get("list", "")))
    notice_query = f"&{urlencode({'sent': sent})}" if sent else ""
    requests = _found(user, replace(list_query, per_page=1)).requests
    if not requests:
        return RedirectResponse(
            f"{home(request)}/inbox?{list_query.encode(per_page=25, page=1)}{notice_query}", 303
        )
    return RedirectResponse(
        f"{page_of(request, requests[0].record)}&{list_query.at(list_query.page)}{notice_query}", 303
    )


def navigation(request: Request, answered_request: OpenRequest | None = None) -> dict[str, str]:
    """Return the Back and Skip links of a request page that was opened from a list.

    :param answered_request: The page's request, if the user has answered it. The next may take its place.
    """
    if (query := request.query_params.get("list")) is None:
        return {}
    list_query = _read(QueryParams(query))
    is_listed = answered_request is None or (list_query.view == "all" and inbox.is_pending(answered_request))
    next_position = list_query.page + 1 if is_listed else list_query.page
    return {
        "list": urlencode({"list": query}),
        "back": f"{home(request)}/inbox?{list_query.encode(per_page=25, page=1)}",
        "skip": f"{home(request)}/next?{list_query.at(next_position)}",
        "skip_label": "Next request" if answered_request else "Skip to next",
    }


def _read(query: QueryParams, **overrides: Any) -> ListQuery:
    """Parse the query string of a list, ignoring invalid values."""
    values: dict[str, Any] = {"order": "newest"} if overrides else {}
    for name, raw in query.items():
        value = raw.replace("\0", "").strip()[:1000]
        if (
            name in _TERMS
            or (name == "view" and value in inbox.VIEWS)
            or (name == "order" and value in _ORDERS)
        ):
            values[name] = value
        elif name in ("page", "per_page") and value.isascii() and value.isdecimal() and len(value) < 7:
            maximum = 200 if name == "per_page" else 10**6
            values[name] = max(1, min(int(value), maximum))
    return ListQuery(**{**values, **overrides})


def _found(user: BaseUser, query: ListQuery) -> inbox.Listed:
    return inbox.listed(user, query.view, query.filters, query.order, query.per_page, query.offset)


def _list(request: Request, user: BaseUser, query: ListQuery, **content: Any) -> Response:
    if query.view == "history" and query.since is None:
        query = history_query(request)
    if query.view == "history":
        content |= _closed(request, user, query)
    else:
        content |= _current(request, user, query)
    status = 400 if content.get("invalid") else 200
    return render(
        request,
        "list.html",
        status,
        **users.header(user),
        titles=TITLES,
        orders=_ORDERS,
        query=query,
        title_counts=Counter(row["subject"] for row in content["rows"]),
        first=query.offset + 1,
        mark=forms.mark(_batch_of(user)),
        **content,
    )


def _closed(request: Request, user: BaseUser, query: ListQuery) -> dict[str, Any]:
    try:
        filters = query.filters
    except ApiError as error:
        return {"rows": [], "total": 0, "invalid": True, "notice": {"kind": "bad", "title": error.detail}}
    page = history.listed(user, filters, query.order, query.per_page, query.offset)
    return {
        "rows": list(history_rows(request, page.attempts, users.Names(user))),
        "total": page.total,
        "capped": page.capped,
        "is_auditor": apiserver.may_access(user, "GET", "AUDIT_LOG", None),
    }


def _current(request: Request, user: BaseUser, query: ListQuery) -> dict[str, Any]:
    page = _found(user, query)
    first_position = query.offset + 1
    is_selectable = query.view != "asked"
    formats = formats_of(request)
    outcomes = {} if is_selectable else outcomes_of(page.requests)
    hitl_rows = [stored_request.record.row for stored_request in page.requests]
    abandoned = have_left([hitl_row.assignees if hitl_row else () for hitl_row in hitl_rows])
    quorum_warnings = quorum.warnings(page.requests)
    rows = []
    viewer = Viewer(user)
    dag_ids = {stored_request.record.dag_id for stored_request in page.requests if is_selectable}
    viewer.assume_permission(permitted_dags(user, dag_ids, inbox.READ, inbox.ANSWER))
    names = users.Names(user)
    requesters = requesters_of(page.requests)
    for index, stored_request in enumerate(page.requests):
        row = _row(stored_request.once_counted(), formats, abandoned[index], names)
        row |= {"url": page_of(request, stored_request.record), "requester": names[requesters[index]]}
        if quorum_warnings[index] and row["status"].kind == "pending":
            row |= {"warning": row["warning"] or "Quorum cannot be met", "notes": [quorum_warnings[index]]}
        if is_selectable:
            row |= _selection(stored_request, viewer, formats)
            row["url"] += f"&{query.at(first_position + index)}"
        elif row["status"].kind != "pending":
            row |= _answer(stored_request, outcomes.get(stored_request.record.ti_id), names)
        rows.append(row)
    option_counts = Counter(
        option for stored_request in page.requests for option in stored_request.question.options
    )
    options = [option for option, _ in option_counts.most_common()]
    return {"rows": rows, "total": page.total, "capped": page.capped, "options": options}


def _batch_of(user: BaseUser) -> str:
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
    warning = ""
    if abandoned:
        warning = "No active assignee"
    elif state and state.undelivered and state.undelivered.nobody:
        warning = "No one was notified"
    return row | {
        "preview": _preview(request, formats),
        "deadline": request.deadline,
        "urgent": request.deadline is not None and request.deadline - datetime.now(timezone.utc) < _URGENT,
        "warning": warning,
    }


def _preview(request: OpenRequest, formats: Formats) -> str:
    question = request.question
    state = request.state
    result = request.state.result if request.state else None
    # After a correction, a body still has the original values.
    is_outdated = state is not None and result is None and authors.described(state)
    parts = []
    if state is not None and state.files:
        if state.table:
            parts.append(counts(state.table, formats))
        if state.attachments:
            noun = "attachments" if len(state.attachments) > 1 else "attachment"
            parts.append(f"{len(state.attachments)} {noun}")
        text = f"{description(state)}\n\n"
        if result:
            text += rendered(result, formats)
    else:
        text = request.content(formats)
    if not is_outdated:
        parts.append(preview(text[: batch.MAX_SOURCE]))
    result_fields = editing_fields(state) if state and result and not result.is_outdated else ()
    for name, field in question.form.items():
        if name not in result_fields and isinstance(field.value, str | int | float) and field.value != "":
            kind = field_type(field)
            parts.append(f"{kind.label(name)}: {kind.display(field.value, formats)}")
    return shortened(" · ".join(filter(None, parts)), batch.MAX_BODY)


def _selection(request: OpenRequest, viewer: Viewer, formats: Formats) -> dict[str, Any]:
    restriction = obstacle(request, viewer)
    reason = batch.needs_review(request)
    is_denied = set(restriction.options) >= set(request.question.options)
    return {
        "selection": batch.pack(request),
        "needs_review": reason,
        "body": "" if reason else markdown(request.content(formats)),
        "denied": restriction.why if is_denied else "",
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
    form_data = await forms.sent_by(request)
    query = _read(request.query_params)
    forms.check_mark(form_data, _batch_of(user))
    results = await batch.answer(
        form_data,
        user,
        airflow,
        lambda stored_request: f"{page_of(request, stored_request.record)}&{query.at(1)}",
    )
    earlier_summary = forms.unsealed(form_data.get("results", ""), _batch_of(user)) or [form_data["option"]]
    summary = batch.Summary(*earlier_summary).plus(
        [result for result in results.values() if not result.is_delayed]
    )
    url = f"{home(request)}/inbox?{query.encode()}"
    signed_summary = forms.sealed(summary, _batch_of(user))
    delayed_values = [checkbox_value for checkbox_value, result in results.items() if result.is_delayed]
    if not delayed_values:
        return RedirectResponse(f"{url}&results={signed_summary}", 303)
    fields = [(name, form_data.get(name, "")) for name in ("mark", "option", "comment")]
    fields += [("results", signed_summary), *(("request", packed) for packed in delayed_values)]
    title = "1 answer is not saved yet."
    if len(delayed_values) > 1:
        title = f"{len(delayed_values)} answers are not saved yet."
    retry = Retry(title, results[delayed_values[0]].text, url, fields)
    partial_summary = summary if summary.saved or summary.errors or summary.skipped else None
    response = await run_in_threadpool(_list, request, user, query, retry=retry, results=partial_summary)
    response.status_code = 425
    return response


@router.get("/badge.svg")
def badge(user: User, fresh: str = "") -> Response:
    """Render the navigation icon with the number of requests waiting for the user."""
    number = inbox.number_for(user, is_fresh=bool(fresh))
    return Response(render_template("badge.svg", number=number), media_type="image/svg+xml")
