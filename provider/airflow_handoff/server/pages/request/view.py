"""Collect the content of the request page. These functions block on the database."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.status import Status
from airflow_handoff.hitl.question import OK
from airflow_handoff.hitl.verdict import Counted
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.origins import format_origin
from airflow_handoff.server.pages.request import (
    attachments,
    content,
    feedback,
    pending,
)
from airflow_handoff.server.pages.request.page import (
    ClosedPage,
    OutcomePage,
    Page,
    PendingPage,
    RequestPage,
    SummaryPage,
    Target,
)
from airflow_handoff.server.pages.table import corrections, index
from airflow_handoff.server.pages.table.grid import Grid
from airflow_handoff.server.pages.task_facts import read_requester_name
from airflow_handoff.server.pages.unsent import browser_storage
from airflow_handoff.server.pages.unsent.form_input import (
    collect_unsent_input,
)
from airflow_handoff.server.presentation import receipt, stages, timeline
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.obstacles import find_obstacles
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.availability import Availability
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, to_respondent


def build_page(
    stored_request: StoredRequest,
    user: AnyUser,
    formats: Formats,
    target: Target,
    *,
    allowed_options: Sequence[str] | None = None,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
) -> RequestPage:
    """Return the content that both logged-in users and the users of signed links see.

    :param allowed_options: The options that the user's link allows.
    :param form_data: The user's input, to display again.
    :param error: Why the input was not accepted.
    """
    outlook = Outlook(stored_request, user)
    description = read_description(stored_request)
    request = _apply_visible_vote(stored_request, user)
    names = DisplayNames(user)
    requester_name = read_requester_name(request)
    names.load_names({requester_name, *description.list_user_names()})
    status = _choose_status(request, description, names)
    basics = pending.Basics(
        request=request, description=description, status=status, names=names, target=target
    )
    builder = None
    if status.kind == "pending":
        builder = pending.PendingPageBuilder(basics, user, formats, allowed_options, form_data, error)
    page = builder.create_page() if builder else ClosedPage(**basics, formats=formats)
    page.requester = names[requester_name]
    page.origin = format_origin(request.record, user, formats)
    page.obstacles = find_obstacles(stored_request, Availability(), outlook, names.format_name)
    logged_in_user = None if isinstance(user, SignedUser) else user
    page.timeline, page.withheld = timeline.build_timeline(request, formats, logged_in_user)
    if request.record.row and request.question.options == (OK,):
        page.timeline = timeline.drop_form_option(page.timeline)
    page.is_answered = receipt.has_answered(stored_request, user)
    page.stages = stages.read_earlier_stages(request, user, formats)
    feedback.report_error(page, user, form_data, error, keeps_input=builder is not None)
    if form_data and builder is None:
        feedback.give_back_input(page, form_data)
    if request.record.row is None:
        return page
    if request.is_being_revised:  # Its content is the old draft, without the edits that ``revise`` gets.
        page.refresh = True
        _add_receipt(page, stored_request, user)
        return page
    files = content.read_request_files(request)
    page.has_table = files.table is not None
    page.content = content.build_content(request, status, formats, has_table=page.has_table)
    page.attachments = attachments.build_previews(request.record, files.attachments, error)
    if builder and isinstance(page, PendingPage):
        builder.complete_page(page, outlook)
        refuses_answers = stored_request.is_paused and not stored_request.accepts_answer
        page.counting = stored_request.vote_being_counted is not None and not refuses_answers
    else:
        _watch_closed_request(page)
        _add_answered_table(page, files, form_data or forms.FormData())
    _add_receipt(page, stored_request, user)
    return page


def _add_receipt(page: RequestPage, stored_request: StoredRequest, user: AnyUser) -> None:
    """Add what the user has answered, and what has become of the table."""
    grid = page.grid
    rows = index.PatchedRows(grid.index, grid.current_patch) if grid else None
    released = receipt.describe_released_rows(rows.review, rows.patch, page.formats) if rows else ""
    if not isinstance(page, SummaryPage):
        page.receipt = receipt.build_receipt(stored_request, page.description, user, page.names, released)
    page.refresh = page.refresh or receipt.is_being_checked(stored_request, user)
    if grid and rows:
        page.table_outcome = receipt.describe_table(
            page.request, page.status, rows, grid.formats, has_receipt=page.receipt is not None
        )
        page.timeline = corrections.name_timeline_rows(page.timeline, grid.review, grid.formats)
        page.comments = _list_comments(page)


def _list_comments(page: RequestPage) -> list[timeline.TimelineEntry]:
    """Return the comments to show above a table, except those that are shown with the new round."""
    round_changes = page.round_changes if isinstance(page, PendingPage) else None
    shown = {(comment.by, comment.text) for comment in round_changes.comments} if round_changes else set()
    comments = [entry for entry in page.timeline if entry.comment and not entry.is_invalid]
    return [entry for entry in comments if (entry.user, entry.comment) not in shown]


def _add_answered_table(page: RequestPage, files: content.RequestFiles, form_data: forms.FormData) -> None:
    """Add the table of a request that is not pending, and the description of its changes."""
    table = index.load_table(page.request.record, files.table) if files.table else None
    if table is None:
        return
    patch = files.patch or table.review.patch
    page.grid = Grid(table, page.formats, patch, patch, form_data=form_data)
    page.has_rows = True
    page.row_changes = corrections.describe_final_corrections(page.grid.rows, page.timeline, page.formats)
    feedback.report_filter_errors(page, page.grid)


def build_outcome_page(
    stored_request: StoredRequest,
    user: SignedUser,
    target: Target,
    *,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
) -> OutcomePage:
    """Like :func:`build_page`, but with only the status, for a link that has ended."""
    description = read_description(stored_request)
    names = DisplayNames(user)
    request = _apply_visible_vote(stored_request, user)
    page = OutcomePage(
        request=request,
        description=description,
        status=_choose_status(request, description, names),
        names=names,
        target=target,
        receipt=receipt.build_receipt(stored_request, description, user, names),
        refresh=receipt.is_being_checked(stored_request, user),
    )
    feedback.report_error(page, user, form_data, error, keeps_input=False)
    if form_data and page.retry is None:
        page.unsent = collect_unsent_input(request, form_data)
    if page.status.kind == "pending":
        page.comment = form_data.get("comment", "") if form_data else ""
        page.comment_need = pending.describe_comment_rule(request)
    else:
        _watch_closed_request(page)
    return page


def _apply_visible_vote(request: StoredRequest, user: AnyUser) -> StoredRequest:
    """Count a waiting vote. A voter must not be told that their correction counts before it is checked."""
    decision = request.vote_being_counted
    if isinstance(decision, Counted):
        vote = decision.vote
        if vote.changed and vote.respondent and vote.respondent.is_same_as(to_respondent(user)):
            return request
    return request.copy_with_vote_counted()


def _choose_status(request: StoredRequest, description: Description, names: DisplayNames) -> Status:
    """Return the status, unless the task may still refuse the values of the last answer."""
    row = request.record.row
    is_answered = request.status is RequestStatus.ANSWERED
    if row and row.responded_by and is_answered and receipt.needs_validation(request, row.chosen_options):
        text = f"Answered by {names[str(row.responded_by.get('name'))]}, and being checked"
        return Status("checking", text, text)
    return description.describe_waiting(names.format_name)


def _watch_closed_request(page: Page) -> None:
    """Watch a request that may open again, or else name the unsent input that is obsolete."""
    request = page.request
    if page.status.kind == "checking" or request.is_being_revised:
        page.refresh = True
    elif request.status in (RequestStatus.ANSWERED, RequestStatus.OVER):
        page.obsolete_drafts = browser_storage.build_key_prefix(request.record)
