"""The pages below ``/handoff``. Anonymous users are redirected to Airflow's login and back."""

from __future__ import annotations

import base64
import logging
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

from fastapi import Depends, FastAPI, Query, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.responses import JSONResponse, RedirectResponse
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.records import TaskKey
from airflow_handoff._utils.text import decode_unpadded_base64
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.server.caller import BYTES_ONLY, Client, LoopIteration, User
from airflow_handoff.server.errors import ApiError, register_database_error_handlers
from airflow_handoff.server.pages import ask_again, failures, forms, link, out_of_office, progress, users
from airflow_handoff.server.pages.html import (
    SecurityHeaders,
    build_page_query,
    build_page_url,
    get_base_path,
    join_query,
    render_page,
)
from airflow_handoff.server.pages.inbox import export, history, lists, one_by_one
from airflow_handoff.server.pages.inbox.list_query import ListQuery, read_position
from airflow_handoff.server.pages.inbox.record import render_record_page
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.request import account, changes, downloads, file_inputs, media, view
from airflow_handoff.server.pages.request.page import PendingPage, RequestPage, Target
from airflow_handoff.server.pages.run_ids import restore_plus_signs
from airflow_handoff.server.pages.unsent import browser_storage, form_input
from airflow_handoff.server.presentation import receipt
from airflow_handoff.server.return_cookie import delete_return_cookie, set_return_cookie
from airflow_handoff.server.scope import is_link_route
from airflow_handoff.server.services import uploads
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks.asking_again import is_offered
from airflow_handoff.server.services.users import reassignments
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.reservations import Reviewer
from airflow_handoff.server.services.users.respondents import can_verify_user

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)

router = APIRouter()
#: The path at which Airflow mounts the plugin.
MOUNT_PATH = "/handoff"


async def _parse_task_key(
    request: Request,
    _user: User,
    dag_id: Annotated[str, Query(min_length=1, max_length=1000)],
    run_id: Annotated[str, Query(min_length=1, max_length=1000)],
    task_id: Annotated[str, Query(min_length=1, max_length=1000)],
    map_index: Annotated[int, Query(ge=-1, le=2**31 - 1)] = -1,
    iteration: LoopIteration = None,
) -> TaskKey:
    """Parse the request's task instance. Airflow's buttons identify a loop iteration by its region."""
    if " " in run_id:
        run_id = await run_in_threadpool(restore_plus_signs, dag_id, run_id)
    try:
        iteration_or_region = iteration or records.Region.from_mapping(request.query_params)
        return TaskKey(dag_id, run_id, task_id, map_index, iteration_or_region)
    except ValueError:
        raise ApiError(400, "region_id and region_index do not name a task instance.") from None


TaskKeyParam = Annotated[TaskKey, Depends(_parse_task_key)]


async def _require_read_access(task_key: TaskKey, user: BaseUser) -> None:
    if not await run_in_threadpool(apiserver.may_access, user, "GET", "HITL_DETAIL", task_key.dag_id):
        raise ApiError(403, history.NO_ACCESS)


async def _load_readable_request(task_key: TaskKey, user: BaseUser) -> StoredRequest:
    """Return the request at *task_key*, if *user* may read it."""
    await _require_read_access(task_key, user)
    return await run_in_threadpool(StoredRequest.load, task_key)


def _build_request_page(
    request: Request,
    stored_request: StoredRequest,
    user: BaseUser,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
) -> RequestPage:
    root = get_base_path(request)
    query = build_page_query(stored_request.record)
    is_answered = receipt.has_answered(stored_request, user)
    navigation = one_by_one.build_navigation(request, stored_request, is_answered=is_answered)
    position = navigation.position if navigation else None
    target = Target(
        action=join_query(build_page_url(request, stored_request.record), position),
        mark=forms.create_csrf_token(f"user:{user.get_id()}"),
        file_url=f"{root}/file?{query}",
    )
    formats = read_browser_formats(request)
    page = view.build_page(stored_request, user, formats, target, form_data=form_data, error=error)
    account.add_account_content(page, user)
    page.navigation = navigation
    if page.status.kind not in ("pending", "approved") and is_offered(stored_request.record, user):
        page.ask_again_url = ask_again.build_url(request, stored_request)
    page.history_url = history.find_history_url(request)
    page.inbox_url = f"{root}/inbox"
    if isinstance(page, PendingPage) and not page.read_only:
        is_awaited = page.disabled.is_awaited and not receipt.has_latest_answer(stored_request, user)
        if is_awaited and _is_opened_by_user(request):
            page.is_taken = Reviewer(user).reserve_request(stored_request)
            page.inbox_url = f"{root}/leave?{query}"
            if navigation:
                page.navigation = navigation._replace(back=join_query(page.inbox_url, position))
    return page


def _render_request_page(
    request: Request, page: RequestPage, record: records.RequestRecord, user: BaseUser
) -> Response:
    state = changes.describe_page(page, record)
    header = users.build_header_context(user)
    return render_page(request, page.template, page.http_status, page=page, page_state=state, **header)


def _show_request(
    request: Request, record: records.RequestRecord, user: BaseUser, confirmation: dict[str, Any] | None
) -> Response:
    page = _build_request_page(request, StoredRequest.from_record(record), user)
    if confirmation:
        page.has_run_changed = forms.is_lookalike(record, confirmation)
        is_own = confirmation.get("back") in ("", build_page_url(request, record))
        _place_confirmation(page, user, confirmation, is_own=is_own)
        if is_own and page.request.status is RequestStatus.NOT_ASKED:  # After "Ask again".
            page.refresh = True
        if is_own and page.is_answered:
            page.follow = progress.build_follow_links(
                request, confirmation, read_position(request), record.ti_id
            )
    return _render_request_page(request, page, record, user)


def _place_confirmation(
    page: RequestPage, user: BaseUser, confirmation: dict[str, Any], *, is_own: bool
) -> None:
    """Confirm the user's previous step.

    :param is_own: Whether that step concerned the request of this page.
    """
    notice = Notice.from_confirmation(confirmation)
    page.sent_key = confirmation.get("forget", "")
    if not is_own:
        page.previous = notice
    elif not confirmation.get("run"):
        page.notice = notice._replace(is_local=True)
    elif _is_overtaken(page, user):
        return
    elif page.receipt:
        page.receipt = page.receipt._replace(id="notice", title=f"{receipt.SAVED} {page.receipt.title}")
    else:
        page.previous = notice._replace(text="", link=None)


def _is_overtaken(page: RequestPage, user: BaseUser) -> bool:
    """Return whether something has happened to a request since the user's answer was saved."""
    if isinstance(page, PendingPage):
        return bool(page.refusal or page.returned)
    row = page.request.record.row
    is_anothers = row is not None and row.responded_by and not receipt.has_latest_answer(page.request, user)
    return page.receipt is not None and (page.receipt.kind != "good" or bool(is_anothers))


def _is_opened_by_user(request: Request) -> bool:
    """Return whether a page will be shown. A script may poll it, and a body can name it as an image."""
    return changes.POLL_HEADER not in request.headers and request.headers.get("sec-fetch-dest") != "image"


@router.get("/answer")
async def answer_page(request: Request, task_key: TaskKeyParam, user: User, sent: str = "") -> Response:
    """Show a request and its form. *sent* is the signed confirmation of the user's previous action."""
    record = await run_in_threadpool(records.read_request, *task_key)
    if record is None:
        return await run_in_threadpool(render_record_page, request, task_key, user)
    await _require_read_access(task_key, user)
    if changes.is_unchanged(request, record):
        return Response(status_code=204)
    return await run_in_threadpool(_show_request, request, record, user, forms.read_notice(sent, user))


@router.get("/leave")
def leave_request(request: Request, task_key: TaskKeyParam, user: User) -> Response:
    """End the user's reservation of a request, and return to the list from which they came."""
    record = records.read_request(*task_key)
    if record is not None and record.row is not None:
        Reviewer(user).release_request(StoredRequest.from_record_ignoring_errors(record))
    return RedirectResponse(one_by_one.build_list_url(request, read_position(request) or ListQuery()), 303)


@router.get("/record")
def show_record(request: Request, task_key: TaskKeyParam, user: User) -> Response:
    """Show a task instance's requests from the audit log."""
    return render_record_page(request, task_key, user)


@router.get("/file")
async def show_file(request: Request, task_key: TaskKeyParam, user: User, sha256: str) -> Response:
    """Serve an attachment to a user who may read its page."""
    stored_request = await _load_readable_request(task_key, user)
    return await run_in_threadpool(media.serve_attachment, stored_request, sha256, request.headers, user)


@router.post("/file", dependencies=[BYTES_ONLY])
async def upload_file(
    request: Request, task_key: TaskKeyParam, user: User, field: str, name: str
) -> Response:
    """Receive a file from the script of a request's page."""
    upload = await uploads.receive_raw_upload(request, user, task_key, field, name)
    return JSONResponse(upload.model_dump())


@router.post("/withdraw")
async def send_withdrawal(request: Request, task_key: TaskKeyParam, user: User, airflow: Client) -> Response:
    """Withdraw a request from a Dag run that the user triggered."""
    form_data = await forms.read_form_data(request)
    forms.verify_csrf_token(form_data, f"user:{user.get_id()}")
    stored_request = await _load_readable_request(task_key, user)
    try:
        await withdrawal.withdraw_request(
            stored_request, form_data.get("ti_id", ""), form_data.get("note", ""), user, airflow
        )
    except ApiError as error:
        stored_request = await _load_readable_request(task_key, user)
        return await run_in_threadpool(_render_with_input, request, stored_request, user, None, error)
    notice = forms.build_notice_query(user, "Request withdrawn.")
    return RedirectResponse(f"{build_page_url(request, stored_request.record)}&{notice}", 303)


@router.get("/ask-again")
async def preview_asking_again(request: Request, task_key: TaskKeyParam, user: User) -> Response:
    """Show what asking a closed request again would run."""
    stored_request = await _load_readable_request(task_key, user)
    return await run_in_threadpool(ask_again.render_preview, request, stored_request, user)


@router.post("/ask-again")
async def submit_asking_again(
    request: Request, task_key: TaskKeyParam, user: User, airflow: Client
) -> Response:
    """Ask a closed request again."""
    form_data = await forms.read_form_data(request)
    forms.verify_csrf_token(form_data, f"user:{user.get_id()}")
    stored_request = await _load_readable_request(task_key, user)
    return await ask_again.submit_form(request, stored_request, user, form_data, airflow)


@router.post("/hand-over")
async def submit_reassignment(request: Request, task_key: TaskKeyParam, user: User) -> Response:
    """Reassign a request."""
    form_data = await forms.read_form_data(request)
    forms.verify_csrf_token(form_data, f"user:{user.get_id()}")
    stored_request = await _load_readable_request(task_key, user)
    receiver = form_data.get("to", "").strip()
    try:
        if not receiver:
            raise ApiError(409, "Enter the user to reassign this request to.")
        # Only users who may reassign are allowed to search the accounts.
        if any(await run_in_threadpool(reassignments.list_reassignable_assignees, stored_request, user)):
            receiver = await run_in_threadpool(users.resolve_username, receiver)
        await run_in_threadpool(
            reassignments.reassign_request,
            stored_request,
            user,
            form_data.get("from"),
            receiver,
            form_data.get("note", ""),
        )
    except ApiError as error:
        conflict = ApiError(409, error.detail)
        page = await run_in_threadpool(_build_request_page, request, stored_request, user, error=conflict)
        page.http_status = error.status
        page.reassignment = dict(form_data)
        return await run_in_threadpool(_render_request_page, request, page, stored_request.record, user)
    is_verified = await run_in_threadpool(can_verify_user, receiver)
    caveat = ""
    if not is_verified:
        caveat = "Airflow cannot verify this username, so check its spelling."
    name = await run_in_threadpool(DisplayNames().format_name, receiver)
    notice = forms.build_notice_query(user, f"Request reassigned to {name}.", caveat)
    return RedirectResponse(f"{build_page_url(request, stored_request.record)}&{notice}", 303)


@router.post("/answer")
async def send_answer(request: Request, task_key: TaskKeyParam, user: User, airflow: Client) -> Response:
    """Process the form: submit the answer, download a file, or show the input on another page."""
    if forms.is_multipart(request):
        await run_in_threadpool(file_inputs.allow_files, request, user, task_key)
    async with forms.open_form(request) as (form_data, files):
        forms.keep_genuine_form(request, form_data, f"user:{user.get_id()}")
        forms.verify_csrf_token(form_data, f"user:{user.get_id()}")
        stored_request = await _load_readable_request(task_key, user)
        form_data, refusal = await file_inputs.store_files(user, task_key, form_data, files)
    if refusal:
        return await run_in_threadpool(_render_with_input, request, stored_request, user, form_data, refusal)
    if "download" in form_data:
        download = await run_in_threadpool(downloads.serve_download, stored_request, form_data)
        if download is not None:
            return download
    if {"add", "go", "download"} & set(form_data):
        return await run_in_threadpool(_render_with_input, request, stored_request, user, form_data)
    try:
        if not await run_in_threadpool(apiserver.may_access, user, "PUT", "HITL_DETAIL", task_key.dag_id):
            raise ApiError(403, "You do not have permission to answer this request.")
        submission = await run_in_threadpool(
            form_input.build_submission, user, form_data, stored_request, "page"
        )
        await AnswerService.from_settings().submit_answer(task_key, submission, airflow)
    except ApiError as error:
        if isinstance(error, form_input.ConfirmationRequired):
            await AnswerService.from_settings().check_unconfirmed(stored_request, error.submission)
        return await run_in_threadpool(
            _render_with_input, request, await _load_readable_request(task_key, user), user, form_data, error
        )
    return await run_in_threadpool(_redirect_after_answer, request, stored_request, user, submission)


def _redirect_after_answer(
    request: Request, stored_request: StoredRequest, user: BaseUser, answer: Submission
) -> Response:
    """Stay with the run, except during "Review one by one". A table stays open for its receipt."""
    page_url = build_page_url(request, stored_request.record)
    position = read_position(request)
    position_query = position.encode_position(left="") if position else None
    storage_key = browser_storage.build_storage_key(stored_request.record, user)
    run = (stored_request.record.dag_id, stored_request.record.run_id)
    subject = stored_request.question.subject
    sent = receipt.confirm_answer(stored_request, answer, read_browser_formats(request))
    # Only a list or another request shows this text, and there more may be needed.
    text = "" if sent.text == receipt.DONE else sent.text
    notice = forms.build_notice_query(user, sent.title, text, storage_key, page_url, run, subject)
    if position is None or (stored_request.state and stored_request.state.table):
        Reviewer(user).release_request(stored_request)
        return RedirectResponse(join_query(page_url, position_query, notice), 303)
    # Choosing the next request ends the reservation of this one.
    if position.review:
        next_url = one_by_one.build_next_url(request, position, stored_request, is_awaited=False)
        return RedirectResponse(join_query(next_url, notice), 303)
    if next_request := progress.reserve_next_request(user, *run, position):
        page_url = build_page_url(request, next_request.record)
    return RedirectResponse(join_query(page_url, position_query, notice), 303)


def _render_with_input(
    request: Request,
    stored_request: StoredRequest,
    user: BaseUser,
    form_data: forms.FormData | None,
    error: ApiError | None = None,
) -> Response:
    """Show the page again, with the user's input."""
    page = _build_request_page(request, stored_request, user, form_data, error)
    return _render_request_page(request, page, stored_request.record, user)


@router.get("/to/{packed}")
async def go_back(request: Request, packed: str, _user: User) -> Response:
    """Return to a Handoff page after login."""
    path = decode_return_path(packed)
    if path is None:
        raise ApiError(404, "This page does not exist.")
    response = RedirectResponse(f"{get_base_path(request)}{path}", 302)
    delete_return_cookie(response)
    return response


def decode_return_path(text: str) -> str | None:
    """Decode the path that :func:`_redirect_to_login` has encoded, or return ``None``."""
    try:
        path = decode_unpadded_base64(text).decode()
    except ValueError:
        return None
    # Prevent redirects to other hosts.
    is_local = path.startswith("/") and not path.startswith("//")
    if not is_local or any(char in path for char in "\\\r\n\t\0"):
        return None
    return path


def _redirect_to_login(request: Request) -> Response:
    """Redirect to Airflow's login, which redirects back to the page."""
    root = get_base_path(request)
    path = request.url.path.removeprefix(root)
    if request.url.query:
        path += f"?{request.url.query}"
    # Base64 is unaffected by login pages that decode the URL more than once.
    encoded_path = base64.urlsafe_b64encode(path.encode()).decode().rstrip("=")
    if base_url := apiserver.get_base_url().rstrip("/"):
        handoff_url = f"{base_url}{MOUNT_PATH}"
    else:
        handoff_url = f"{request.url.scheme}://{request.url.netloc}{root}"
    return_url = quote(f"{handoff_url}/to/{encoded_path}", safe="")
    response = RedirectResponse(f"{root.removesuffix(MOUNT_PATH)}/api/v2/auth/login?next={return_url}", 302)
    # Some single sign-on flows ignore ``next`` and end on Airflow's home page.
    set_return_cookie(response, encoded_path)
    return response


def _handle_api_error(request: Request, error: Any) -> Response:
    by_link = is_link_route(request.url.path)
    stored_request = None
    current_url = None
    if isinstance(error, link.OutdatedLink) and error.record:
        stored_request = StoredRequest.from_record_ignoring_errors(error.record)
        current_url = link.find_pending_page_url(request, error.record)
    unsent = failures.recover_input(request, stored_request)
    if request.method == "POST" and request.url.path.endswith("/answer"):
        current_url = f"{get_base_path(request)}/answer?{request.url.query}"
    response = failures.render_message(
        request, error.status, error.detail, by_link=by_link, current=current_url, unsent=unsent
    )
    if error.retry_after is not None:
        response.headers["Retry-After"] = str(error.retry_after)
    return response


def _offer_login(request: Request, form_data: forms.FormData) -> Response:
    """Keep the input of a user whose login has expired. Returning to the request sends no answer."""
    # The pages' script adds "submission" if it has stored all changes.
    is_stored = bool(form_data.get("submission"))
    buttons = ("go", "add", "download", "option", "confirmed")
    fields = [(name, text) for name, text in form_data.multi_items() if name not in buttons]
    url = f"{get_base_path(request)}/answer?{request.url.query}"
    return render_page(request, "login_expired.html", 401, url=url, is_stored=is_stored, fields=fields)


async def _handle_http_error(request: Request, error: Any) -> Response:
    if error.status_code in (401, 403) and not is_link_route(request.url.path):
        # There is no login, or it has expired.
        if request.method in ("GET", "HEAD"):
            return _redirect_to_login(request)
        if request.url.path.endswith("/answer"):
            with suppress(ApiError, HTTPException):
                async with forms.open_form(request) as (form_data, _):
                    return _offer_login(request, form_data)
        return failures.render_message(
            request, 401, "Nothing was sent. Log in again, and repeat your last step."
        )
    if error.status_code == 404:
        return failures.render_message(request, 404, "This page does not exist.")
    response = failures.render_message(request, error.status_code, str(error.detail))
    response.headers.update(error.headers or {})
    return response


async def _handle_invalid_url(request: Request, _error: Exception) -> Response:
    text = "This URL is incomplete. Open the request from a notification or from the inbox."
    return failures.render_message(request, 400, text)


async def _handle_unreadable_request(request: Request, error: Exception) -> Response:
    log.error("Could not load a request: %s", error)
    return failures.render_message(request, 503, str(error), unsent=failures.recover_input(request))


def build_pages_app() -> ASGIApp:
    """Build the pages."""
    app = FastAPI(openapi_url=None, docs_url=None, redoc_url=None)
    app.add_exception_handler(ApiError, _handle_api_error)
    register_database_error_handlers(app, _handle_api_error)
    app.add_exception_handler(HTTPException, _handle_http_error)
    app.add_exception_handler(HandoffError, _handle_unreadable_request)
    app.add_exception_handler(RequestValidationError, _handle_invalid_url)
    app.add_exception_handler(Exception, failures.render_unexpected_error)
    for page_router in (
        router,
        link.router,
        lists.router,
        one_by_one.router,
        export.router,
        out_of_office.router,
        progress.router,
    ):
        app.include_router(page_router)
    app.mount("/static", StaticFiles(directory=Path(__file__).parent / "static"))
    return SecurityHeaders(app)
