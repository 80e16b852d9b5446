"""The inbox and the history."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.rounds import describe_plain_rejection
from airflow_handoff.hitl.vote_rounds import has_refused_answer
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
from airflow_handoff.server.pages.inbox.history import iter_history_rows
from airflow_handoff.server.pages.inbox.list_query import ORDERS, ListQuery, parse_list_query
from airflow_handoff.server.pages.inbox.remainders import Remainder, describe_waiting_requests
from airflow_handoff.server.pages.inbox.rows import Row, Selection
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.notices import Notice, Retry
from airflow_handoff.server.pages.task_facts import describe_task_result, read_requester_names
from airflow_handoff.server.pages.unsent.unsent_input import UnsentInput, read_unsent_input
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


class _LastStep(NamedTuple):
    """What a list says about the step that has led to it.

    :param sent_key: Names the unsent input that the browser can now forget.
    :param batch_option: The answer that was applied to several requests. Those in *selected* still need it.
    """

    receipt: Notice | None = None
    remainder: Remainder | None = None
    sent_key: str | None = None
    follow: progress.FollowLinks | None = None
    batch_option: str | None = None
    selected: Collection[str] = ()
    unsent: UnsentInput | None = None
    retry: Retry | None = None


class _ListContent(NamedTuple):
    """One page of a list.

    :param version: Changes with the rows of a list that updates itself.
    :param options: The answers that a batch can give, most common first.
    :param gaps: A sentence about the closed requests that are missing.
    :param exports_all: Whether the user's export also has the answers of other users.
    :param error: Why the filters were not accepted.
    """

    rows: Sequence[Row] = ()
    length: inbox.Count = inbox.Count(0, is_capped=False)
    version: str = ""
    options: Sequence[str] = ()
    gaps: str | None = None
    exports_all: bool = True
    error: Notice | None = None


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
    step = _LastStep(remainder=one_by_one.read_remainder(rest, user))
    if confirmation:
        step = step._replace(
            receipt=Notice.from_confirmation(confirmation),
            sent_key=confirmation.get("forget"),
            follow=progress.build_follow_links(request, confirmation, replace(query, page=1)),
        )
    if summary:
        step = _describe_batch(batch.BatchSummary(*summary))
    return _render_list(request, user, query, step)


def _describe_batch(summary: batch.BatchSummary) -> _LastStep:
    return _LastStep(receipt=summary.build_notice(), batch_option=summary.option)


@router.get("/history")
def show_history(request: Request, user: User) -> Response:
    """Show the closed requests."""
    return _render_list(request, user, parse_history_query(request), _LastStep())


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


def _render_list(request: Request, user: BaseUser, query: ListQuery, step: _LastStep) -> Response:
    if query.view == "history" and query.since is None:
        query = parse_history_query(request)
    if query.view == "history":
        content = _build_history_content(request, user, query)
    else:
        page = inbox.list_requests(user, query.view, query.filters, query.order, query.per_page, query.offset)
        names = DisplayNames(user)
        obstacles = _find_page_obstacles(page, names)
        descriptions = read_descriptions(page.requests)
        version = _hash_request_page(page, descriptions, obstacles)
        if request.headers.get(_VERSION_HEADER) == version:
            return Response(status_code=204)
        content = _build_inbox_content(request, user, query, page, descriptions, obstacles, names)
        content = content._replace(version=version)
    return render_page(
        request,
        "list.html",
        400 if content.error else 200,
        **users.build_header_context(user),
        titles=TITLES,
        orders=ORDERS,
        query=query,
        content=content,
        step=step,
        notice=content.error or _build_notice(request, user, query, step, content.length),
        columns=choose_columns(content.rows, query.view),
        origins=describe_origins(content.rows, user, read_browser_formats(request)),
        mark=forms.create_csrf_token(_get_batch_audience(user)),
    )


def _build_notice(
    request: Request, user: BaseUser, query: ListQuery, step: _LastStep, list_length: inbox.Count
) -> Notice | None:
    """Return the receipt for the user's last step, which ends with what is left for them."""

    def build_review_url(**overrides: int) -> str:
        return f"{get_base_path(request)}/next?{query.encode_position(page=1, review=1, **overrides)}"

    notices = [step.receipt] if step.receipt else []
    if step.remainder:
        notices += step.remainder.build_notices(build_review_url)
    elif step.receipt and not step.retry:
        if query.view == "mine" and not query.is_filtered:
            notices.append(describe_waiting_requests(list_length, inbox_url=None))
        else:
            count = inbox.count_answerable_requests(user, is_fresh=True)
            notices.append(describe_waiting_requests(count, f"{get_base_path(request)}/inbox"))
    return notices[0]._replace(notes=notices[1:]) if notices else None


def _build_history_content(request: Request, user: BaseUser, query: ListQuery) -> _ListContent:
    try:
        filters = query.filters
    except ApiError as error:
        return _ListContent(error=Notice("bad", error.detail))
    reader = Reader(user)
    page = history.list_closed_requests(reader, filters, query.order, query.per_page, query.offset)
    return _ListContent(
        list(iter_history_rows(request, page.requests, reader, query)),
        inbox.Count(page.total, page.is_capped),
        gaps=gaps.describe_history_gaps(reader, filters),
        exports_all=apiserver.may_access(user, "GET", "AUDIT_LOG", None),
    )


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
            len(description.state.refused) if description.state else 0,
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
) -> _ListContent:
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
        row.url = build_page_url(request, stored_request.record)
        row.requester = names[requesters[index]]
        if description.state and description.state.refused and not description.ending:
            respondent = to_respondent(user, description.question.assigned_users)
            row.is_refused = has_refused_answer(description.state, respondent)
        if is_selectable:
            row.selection = _build_selection(stored_request, description, viewer, formats, names)
            row.url += f"&{counted_query.encode_position(page=first_position + index)}"
        elif stored_request.record.row and stored_request.record.row.responded_at and description.ending:
            outcome = outcomes.get(stored_request.record.ti_id)
            row.result = describe_task_result(stored_request, outcome, description.ending)
        rows.append(row)
    option_counts = Counter(
        option for stored_request in page.requests for option in stored_request.question.options
    )
    options = [option for option, _ in option_counts.most_common()]
    return _ListContent(rows, page.list_length, options=options)


def _get_batch_audience(user: BaseUser) -> str:
    return f"batch:{user.get_id()}"


def _build_row(
    request: StoredRequest,
    description: Description,
    formats: Formats,
    obstacles: Sequence[Hold],
    names: DisplayNames,
) -> Row:
    row = Row(
        request.task_key,
        request.record,
        request.question.subject,
        description.describe_waiting(names.format_name),
        description.asked_at,
        key=request.record.ti_id,
        table=previews.describe_table(description.table, formats),
        warnings=list(dict.fromkeys(obstacle.headline for obstacle in obstacles)),
        notes=[
            obstacle.explanation for obstacle in obstacles if obstacle.code in ("no_quorum", "no_assignee")
        ],
    )
    if row.status.kind != "pending":
        return row
    state = request.state
    if state and state.undelivered and state.undelivered.nobody:
        row.warnings.append("No one was notified")
    row.uncounted = description.describe_uncounted_answers(names.format_name)
    row.asked_again = description.describe_earlier_decision(names.format_name, formats.zone)
    row.preview = previews.build_preview(request, formats)
    row.deadline = request.deadline
    return row


def _build_selection(
    request: StoredRequest, description: Description, viewer: Viewer, formats: Formats, names: DisplayNames
) -> Selection:
    restriction = find_restriction(request, viewer, names.format_name)
    is_denied = set(restriction.options) >= set(request.question.options)
    value = batch.encode_selection(request)
    denial = restriction.reason if is_denied else ""
    if reason := description.find_review_reason(to_respondent(viewer.user)):
        return Selection(value, denial, review_reason=reason)
    return Selection(
        value,
        denial,
        body=render_markdown(request.render_body_and_result(formats)),
        comment_note=batch.describe_comment_rule(request),
        rejection_note=describe_plain_rejection(request.state),
    )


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
        step = _describe_batch(summary)._replace(unsent=unsent, selected=selected)
        return await run_in_threadpool(_render_list, request, user, query, step)
    if not delayed_values:
        return RedirectResponse(f"{url}&results={encrypted_summary}", 303)
    fields = [(name, form_data.get(name, "")) for name in ("mark", "option", "comment")]
    fields += [("results", encrypted_summary), *(("request", packed) for packed in delayed_values)]
    title = "1 answer is not saved yet."
    if len(delayed_values) > 1:
        title = f"{len(delayed_values)} answers are not saved yet."
    retry = Retry(title, results[delayed_values[0]].text, url, fields)
    step = _describe_batch(summary) if summary.saved or summary.errors or summary.skipped else _LastStep()
    response = await run_in_threadpool(_render_list, request, user, query, step._replace(retry=retry))
    response.status_code = 425
    return response


@router.get("/badge.svg")
def badge(user: User, fresh: str = "") -> Response:
    """Render the navigation icon with the number of requests waiting for the user."""
    count = inbox.count_answerable_requests(user, is_fresh=bool(fresh))
    return Response(render_template("badge.svg", count=count), media_type="image/svg+xml")
