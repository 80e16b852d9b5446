"""The inbox and the history."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.rounds import describe_plain_rejection
from airflow_handoff.server.caller import Client, User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, progress, users
from airflow_handoff.server.pages.html import (
    build_page_url,
    get_base_path,
    render_markdown,
    render_page,
    render_template,
)
from airflow_handoff.server.pages.inbox import batch, one_by_one, previews
from airflow_handoff.server.pages.inbox.columns import choose_columns, describe_origins
from airflow_handoff.server.pages.inbox.history import iter_history_rows as history_rows
from airflow_handoff.server.pages.inbox.list_query import ORDERS, ListQuery, parse_list_query
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.notices import Notice, Retry
from airflow_handoff.server.pages.task_facts import describe_task_result, read_requester_names
from airflow_handoff.server.pages.unsent.unsent_input import read_unsent_input
from airflow_handoff.server.services.answers.validation import find_restriction
from airflow_handoff.server.services.audit import gaps, history
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.descriptions import read_descriptions
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.obstacles import Hold, find_obstacles
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import ListViewer, Viewer
from airflow_handoff.server.services.users.availability import Availability
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

router = APIRouter()

TITLES: Mapping[inbox.View, str] = {
    "mine": "For me",
    "votes": "Partly approved",
    "all": "All",
    "asked": "Requested by me",
    "history": "History",
}
#: Searching older requests is slow on a large database, so users widen the range themselves.
_HISTORY_DAYS = 30
#: A page that polls sends the version that it shows, and gets no content if that is current.
_VERSION_HEADER = "Handoff-List-Version"
#: Deadlines within this time are highlighted.
_URGENCY_WINDOW = timedelta(days=1)
#: The variables of ``list.html`` and the keys of its rows that only some lists have.
_LIST_DEFAULTS: dict[str, Any] = dict.fromkeys(
    (
        *("notice", "unsent", "retry", "sent_key", "remainder", "follow", "invalid", "gaps", "capped"),
        *("is_auditor", "list_version", "is_after_batch", "selected", "chosen_option"),
    )
)
_ROW_DEFAULTS: dict[str, Any] = dict.fromkeys(
    (
        *(
            "key",
            "asked_at",
            "asked_again",
            "table",
            "preview",
            "result",
            "uncounted",
            "warnings",
            "deadline",
        ),
        *("urgent", "needs_review", "body", "comment_note", "rejection_note"),
    )
)


@router.get("/")
async def to_the_inbox(request: Request) -> Response:
    """Go to the inbox."""
    return RedirectResponse(f"{get_base_path(request)}/inbox", 302)


@router.get("/inbox")
def show_inbox(request: Request, user: User, sent: str = "", results: str = "", rest: str = "") -> Response:
    """Show the pending requests, and the result of the user's previous action."""
    query = parse_list_query(request.query_params)
    summary = forms.decrypt_value(results, _get_batch_audience(user)) if results else None
    confirmation = forms.read_notice(sent, user)
    content: dict[str, Any] = {"remainder": one_by_one.read_remainder(rest, user)}
    if confirmation:
        content["notice"] = Notice.from_confirmation(confirmation)
        content["sent_key"] = confirmation.get("forget")
        content["follow"] = progress.build_follow_links(request, confirmation, replace(query, page=1))
    if summary:
        content |= _describe_batch(batch.BatchSummary(*summary))
    return _render_list(request, user, query, **content)


def _describe_batch(summary: batch.BatchSummary) -> dict[str, Any]:
    return {"notice": summary.build_notice(), "chosen_option": summary.option, "is_after_batch": True}


@router.get("/history")
def show_history(request: Request, user: User) -> Response:
    """Show the closed requests."""
    return _render_list(request, user, parse_history_query(request))


def parse_history_query(request: Request) -> ListQuery:
    """Parse the history's query string. Without a first day, it covers the last :data:`_HISTORY_DAYS`."""
    parameters = request.query_params
    zone = read_browser_formats(request).zone
    query = parse_list_query(parameters, view="history", zone=zone)
    until = parameters.get("until", "")
    default_since = ""
    if not query.run_id and not until:
        default_since = str(datetime.now(zone).date() - timedelta(days=_HISTORY_DAYS))
    return replace(query, since=parameters.get("since", default_since), until=until)


def _render_list(request: Request, user: BaseUser, query: ListQuery, **content: Any) -> Response:
    if query.view == "history" and query.since is None:
        query = parse_history_query(request)
    if query.view == "history":
        content |= _build_history_content(request, user, query)
    else:
        page = inbox.list_requests(user, query.view, query.filters, query.order, query.per_page, query.offset)
        names = DisplayNames(user)
        obstacles = _find_page_obstacles(page, names)
        descriptions = read_descriptions(page.requests)
        content["list_version"] = _hash_request_page(page, descriptions, obstacles)
        if request.headers.get(_VERSION_HEADER) == content["list_version"]:
            return Response(status_code=204)
        content |= _build_inbox_content(request, user, query, page, descriptions, obstacles, names)
    content = _LIST_DEFAULTS | content | {"rows": [_ROW_DEFAULTS | row for row in content["rows"]]}
    status = 400 if content["invalid"] else 200
    return render_page(
        request,
        "list.html",
        status,
        **users.build_header_context(user),
        titles=TITLES,
        orders=ORDERS,
        query=query,
        columns=choose_columns(content["rows"], query.view),
        origins=describe_origins(content["rows"], user, read_browser_formats(request)),
        first=query.offset + 1,
        mark=forms.create_csrf_token(_get_batch_audience(user)),
        **content,
    )


def _build_history_content(request: Request, user: BaseUser, query: ListQuery) -> dict[str, Any]:
    try:
        filters = query.filters
    except ApiError as error:
        return {"rows": [], "total": 0, "invalid": True, "notice": Notice("bad", error.detail)}
    reader = Reader(user)
    page = history.list_closed_requests(reader, filters, query.order, query.per_page, query.offset)
    return {
        "rows": list(history_rows(request, page.requests, DisplayNames(user), query)),
        "total": page.total,
        "capped": page.is_capped,
        "gaps": gaps.describe_history_gaps(reader, filters),
        "is_auditor": apiserver.may_access(user, "GET", "AUDIT_LOG", None),
    }


def _find_page_obstacles(page: inbox.RequestPage, names: DisplayNames) -> list[list[Hold]]:
    now = datetime.now(UTC)
    availability = Availability()
    availability.load_accounts(
        user for request in page.requests for user in request.list_current_assignees(now)
    )
    return [find_obstacles(request, availability, format_name=names.format_name) for request in page.requests]


def _hash_request_page(
    page: inbox.RequestPage, descriptions: Sequence[Description], obstacles: Sequence[Sequence[Hold]]
) -> str:
    """Return a value that changes with the listed requests, their questions and their statuses."""
    versions = [
        (
            request.record.ti_id,
            request.copy_with_vote_counted().digest,
            description.describe_status().text,
            sorted(description.list_user_names()),
            len(description.replies),
            description.describe_uncounted_answers(),
            description.table is not None,
            description.ending and request.record.state,
        )
        for request, description in zip(page.requests, descriptions, strict=True)
    ]
    return hashlib.sha256(ascii((page.list_length, versions, obstacles)).encode()).hexdigest()[:16]


def _build_inbox_content(
    request: Request,
    user: BaseUser,
    query: ListQuery,
    page: inbox.RequestPage,
    descriptions: Sequence[Description],
    obstacles: Sequence[Sequence[Hold]],
    names: DisplayNames,
) -> dict[str, Any]:
    first_position = query.offset + 1
    counted_query = query.count_left(page.list_length)
    is_selectable = query.view != "asked"
    formats = read_browser_formats(request)
    outcomes = {} if is_selectable else read_outcomes(page.requests)
    rows = []
    viewer = ListViewer(user)
    dag_ids = {stored_request.record.dag_id for stored_request in page.requests if is_selectable}
    viewer.assume_permission(
        filter_permitted_dags(user, dag_ids, inbox.READ_PERMISSION, inbox.ANSWER_PERMISSION)
    )
    requesters = read_requester_names(page.requests)
    names.load_names(set(requesters).union(*(description.list_user_names() for description in descriptions)))
    for index, stored_request in enumerate(page.requests):
        description = descriptions[index]
        row = _build_row(
            stored_request.copy_with_vote_counted(), description, formats, obstacles[index], names
        )
        row |= {"url": build_page_url(request, stored_request.record), "requester": names[requesters[index]]}
        if is_selectable:
            row |= _build_selection_fields(stored_request, description, viewer, formats, names)
            row["url"] += f"&{counted_query.encode_position(page=first_position + index)}"
        elif stored_request.record.row and stored_request.record.row.responded_at and description.ending:
            outcome = outcomes.get(stored_request.record.ti_id)
            row["result"] = describe_task_result(stored_request, outcome, description.ending)
        rows.append(row)
    option_counts = Counter(
        option for stored_request in page.requests for option in stored_request.question.options
    )
    options = [option for option, _ in option_counts.most_common()]
    return {
        "rows": rows,
        "total": page.list_length.total,
        "capped": page.list_length.is_capped,
        "options": options,
    }


def _get_batch_audience(user: BaseUser) -> str:
    return f"batch:{user.get_id()}"


def _build_row(
    request: StoredRequest,
    description: Description,
    formats: Formats,
    obstacles: Sequence[Hold],
    names: DisplayNames,
) -> dict[str, Any]:
    status = description.describe_waiting(names.format_name)
    state = request.state
    warnings = list(dict.fromkeys(obstacle.headline for obstacle in obstacles))
    row = {
        "record": request.record,
        "warnings": warnings,
        "notes": [
            obstacle.explanation for obstacle in obstacles if obstacle.code in ("no_quorum", "no_assignee")
        ],
        "subject": request.question.subject,
        "task_key": request.task_key,
        "key": request.record.ti_id,
        "asked_at": description.asked_at,
        "table": previews.describe_table(description.table, formats),
        "status": status,
    }
    if status.kind != "pending":
        return row
    if state and state.undelivered and state.undelivered.nobody:
        warnings.append("No one was notified")
    return row | {
        "uncounted": description.describe_uncounted_answers(names.format_name),
        "asked_again": description.describe_earlier_decision(names.format_name, formats.zone),
        "preview": previews.build_preview(request, formats),
        "deadline": request.deadline,
        "urgent": request.deadline is not None and request.deadline - datetime.now(UTC) < _URGENCY_WINDOW,
    }


def _build_selection_fields(
    request: StoredRequest, description: Description, viewer: Viewer, formats: Formats, names: DisplayNames
) -> dict[str, Any]:
    restriction = find_restriction(request, viewer, names.format_name)
    reason = description.find_review_reason(to_respondent(viewer.user))
    is_denied = set(restriction.options) >= set(request.question.options)
    return {
        "selection": batch.encode_selection(request),
        "needs_review": reason,
        "comment_note": "" if reason else batch.describe_comment_rule(request),
        "rejection_note": "" if reason else describe_plain_rejection(request.state),
        "body": "" if reason else render_markdown(request.render_body_and_result(formats)),
        "denied": restriction.reason if is_denied else "",
    }


@router.post("/inbox")
async def answer_many(request: Request, user: User, airflow: Client) -> Response:
    """Answer the selected requests, then redirect so that a reload does not submit them again."""
    form_data = await forms.read_form_data(request)
    query = parse_list_query(request.query_params)
    forms.keep_genuine_form(request, form_data, _get_batch_audience(user))
    forms.verify_csrf_token(form_data, _get_batch_audience(user))
    results = await batch.answer_selected_requests(
        form_data,
        user,
        airflow,
        read_browser_formats(request),
        lambda stored_request: (
            f"{build_page_url(request, stored_request.record)}&{query.encode_position(page=1)}"
        ),
    )
    earlier_summary = forms.decrypt_value(form_data.get("results", ""), _get_batch_audience(user)) or [
        form_data["option"]
    ]
    summary = batch.BatchSummary(*earlier_summary).add_results(
        [result for result in results.values() if not result.is_delayed]
    )
    url = f"{get_base_path(request)}/inbox?{query.encode()}"
    encrypted_summary = forms.encrypt_value(summary, _get_batch_audience(user))
    delayed_values = [checkbox_value for checkbox_value, result in results.items() if result.is_delayed]
    unsent = read_unsent_input(form_data) if summary.errors or summary.skipped else None
    selected = {checkbox_value for checkbox_value, result in results.items() if result.lacks_comment}
    if (unsent or selected) and not delayed_values:  # These are too long for the URL of a redirect.
        return await run_in_threadpool(
            _render_list, request, user, query, unsent=unsent, selected=selected, **_describe_batch(summary)
        )
    if not delayed_values:
        return RedirectResponse(f"{url}&results={encrypted_summary}", 303)
    fields = [(name, form_data.get(name, "")) for name in ("mark", "option", "comment")]
    fields += [("results", encrypted_summary), *(("request", packed) for packed in delayed_values)]
    title = "1 answer is not saved yet."
    if len(delayed_values) > 1:
        title = f"{len(delayed_values)} answers are not saved yet."
    retry = Retry(title, results[delayed_values[0]].text, url, fields)
    partial_results = _describe_batch(summary) if summary.saved or summary.errors or summary.skipped else {}
    response = await run_in_threadpool(_render_list, request, user, query, retry=retry, **partial_results)
    response.status_code = 425
    return response


@router.get("/badge.svg")
def badge(user: User, fresh: str = "") -> Response:
    """Render the navigation icon with the number of requests waiting for the user."""
    count = inbox.count_answerable_requests(user, is_fresh=bool(fresh))
    return Response(render_template("badge.svg", count=count), media_type="image/svg+xml")
