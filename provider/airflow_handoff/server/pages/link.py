"""Answer through a signed link. A GET only displays the request; submitting the form answers it.

A link has its user's current permissions, so it stops working if the account is deactivated. Once it has
expired, was used or its request has closed, it shows only the outcome.
"""

from __future__ import annotations

import functools
import hashlib
import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import QueryParams, UploadFile
from starlette.responses import JSONResponse

from airflow_handoff._schema import entries
from airflow_handoff._store import records
from airflow_handoff.hitl.delivery.token import InvalidLink, LinkClaim
from airflow_handoff.hitl.presentation.rounds import describe_actions
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.vote_rounds import list_current_votes
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import RateLimiter
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import build_page_url, get_base_path, render_page
from airflow_handoff.server.pages.localization import read_browser_formats
from airflow_handoff.server.pages.request import changes, downloads, file_inputs, media, view
from airflow_handoff.server.pages.request.page import OutcomePage, Page, Target
from airflow_handoff.server.pages.unsent import browser_storage, form_input
from airflow_handoff.server.presentation import receipt
from airflow_handoff.server.scope import HIDDEN_QUERY_KEY
from airflow_handoff.server.services import signing, uploads
from airflow_handoff.server.services.answers.answer import MAX_VOTE_ATTEMPTS, AnswerService
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import SignedUser, to_respondent
from airflow_handoff.server.services.users.respondents import find_link_denial

router = APIRouter()
_TOKEN_HEADER = "Handoff-Link"  # noqa: S105
_DISABLED_MESSAGE = "Signed links are not enabled. Please log in to answer this request."
_GONE_MESSAGE = "The request in this link has been answered, replaced or deleted."
_NOT_SAVED_MESSAGE = "Your answer was not saved."
_ENDED_MESSAGE = "This link has expired or was used, or its request has closed."


#: Cached because the key may come from a command, which anonymous requests must not trigger repeatedly.
_get_link_keys = functools.cache(signing.load_link_keys)
#: Rate limits for invalid tokens per client address, and for answers per link.
_INVALID_TOKEN_LIMITER = RateLimiter()
_ANSWER_LIMITER = RateLimiter()


def _enforce_rate_limit(limiter: RateLimiter, caller: str) -> None:
    if wait_seconds := limiter.take_token(caller):
        raise ApiError(429, "Too many tries. Try again shortly.", retry_after=math.ceil(wait_seconds))


def _hash_token(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


class OutdatedLink(ApiError):
    """Raised for an authentic link whose request is no longer pending."""

    def __init__(self, detail: str, record: records.RequestRecord | None) -> None:
        super().__init__(410, detail)
        self.record = record


def find_pending_page_url(request: Request, record: records.RequestRecord) -> str | None:
    """Return the URL of the task's pending request, if there is one. That page requires a login."""
    latest_record = records.read_request(*record.task_key[:4])
    if latest_record is None or StoredRequest.from_record_ignoring_errors(latest_record).status not in (
        RequestStatus.OPEN,
        RequestStatus.BUSY,
    ):
        return None
    return build_page_url(request, latest_record)


@dataclass(frozen=True)
class VerifiedLink:
    """An authentic link."""

    token: str
    claim: LinkClaim
    user: SignedUser
    is_expired: bool = False

    @property
    def digest(self) -> str:
        """A hash that identifies the token without revealing it."""
        return _hash_token(self.token)

    def get_allowed_options(self, request: StoredRequest) -> tuple[str, ...] | None:
        """Return the options that the link is limited to. An Approve link also allows Reject."""
        option = self.claim.option
        state = request.state
        if option == APPROVE and state is not None and state.kind == "approval":
            return APPROVE, REJECT
        return None if option is None else (option,)

    def is_used(self, request: StoredRequest) -> bool:
        """Return whether its user has voted through a link since this one was sent."""
        state = request.copy_with_vote_counted().state
        made_at = self.claim.created_at
        if state is None:
            return False
        user = to_respondent(self.user, state.question.assigned_users)
        # A link from 0.1 has no timestamp, so it may be newer than the votes that a correction cancelled.
        votes = state.votes if made_at is None else (*state.earlier, *state.votes)
        for vote in votes:
            is_own = vote.respondent is not None and vote.respondent.is_same_as(user)
            is_by_link = (vote.channel or state.channel) == "link"
            is_later = made_at is None or vote.responded_at is None or made_at <= vote.responded_at
            if is_own and is_by_link and is_later:
                return True
        return False

    def has_ended(self, request: StoredRequest) -> bool:
        """Return whether the link must no longer give access to the request's content."""
        if self.is_expired or self.is_used(request):
            return True
        return not request.copy_with_vote_counted().is_open


def _verify_link(
    request: Request,
    token: str,
    *,
    is_viewing: bool = False,
    answer: forms.FormData | None = None,
    is_file_token: bool = False,
) -> VerifiedLink:
    """Verify a link.

    :param is_viewing: Whether an expired link can still show the outcome of its request.
    :param answer: The submitted form. An expired link can still retry an answer that was delayed.
    :param is_file_token: Whether to expect the token of the link's files instead of its own.
    """
    if not (keys := _get_link_keys()):
        raise ApiError(404, _DISABLED_MESSAGE)
    if is_file_token:
        keys = keys.derive_file_keys()
    try:
        claim = keys.verify_token(token, datetime.now(UTC))
    except InvalidLink as error:
        if error.expired and (is_viewing or answer):
            claim = keys.verify_token(token, datetime.min.replace(tzinfo=UTC))
            expired_link = VerifiedLink(token, claim, SignedUser.from_claim(claim), is_expired=True)
            if answer and _has_ticket(expired_link, answer):
                return expired_link
            if is_viewing and _load_request(expired_link).status in (
                RequestStatus.ANSWERED,
                RequestStatus.OVER,
            ):
                return expired_link
        # Only invalid tokens count, because users behind a proxy share an address. A reload has no token.
        if token:
            client_host = request.client.host if request.client else ""
            _enforce_rate_limit(_INVALID_TOKEN_LIMITER, client_host)
        if error.expired and answer:
            raise ApiError(410, f"{_NOT_SAVED_MESSAGE} {error}") from None
        status = 410 if error.expired else 403
        raise ApiError(status, str(error)) from None
    return VerifiedLink(token, claim, SignedUser.from_claim(claim))


def _has_ticket(link: VerifiedLink, form_data: forms.FormData) -> bool:
    """Return whether exactly this answer is already waiting."""
    try:
        stored_request = _load_request(link)
        place = AnswerService.from_settings().create_queue_place(
            _build_submission(link, form_data, stored_request)
        )
    except ApiError:
        return False
    place.read_position(stored_request)
    return place.ticket is not None


def _load_request(link: VerifiedLink) -> StoredRequest:
    """Return a link's request. Raise if it was replaced or the user has lost access."""
    record = records.read_attempt(link.claim.ti_id)
    if record is None:
        raise OutdatedLink(_GONE_MESSAGE, record=None)
    if reason := find_link_denial(link.user, record.dag_id):
        raise ApiError(403, reason, code="barred")
    stored_request = StoredRequest.from_record(record)
    if stored_request.state is not None:
        if not stored_request.state.signed_links:
            raise ApiError(403, "Signed links are disabled for this request. Log in to answer it.")
        is_same_question = stored_request.digest == link.claim.digest
    else:
        # Without a state, the task has either finished or not suspended yet.
        is_over = stored_request.status in (RequestStatus.ANSWERED, RequestStatus.OVER)
        is_same_question = is_over and _was_answered(record, link.claim)
    if not is_same_question:
        raise OutdatedLink(_explain_outdated_link(link, stored_request), record)
    return stored_request


def _explain_outdated_link(link: VerifiedLink, request: StoredRequest) -> str:
    row = request.record.row
    if request.status is RequestStatus.OVER and row and not row.responded_at:
        return read_description(request).describe_status(DisplayNames().format_name).text
    vote = request.state.find_vote(to_respondent(link.user)) if request.state else None
    is_corrector = vote is not None and vote.changed
    if is_corrector and (
        notice := receipt.build_receipt(request, read_description(request), link.user, DisplayNames())
    ):
        return f"You approved this, with your corrections. {notice.text}"
    return _explain_change(request.copy_with_vote_counted().state) or _GONE_MESSAGE


def _load_request_for_form(link: VerifiedLink, form_data: forms.FormData) -> StoredRequest:
    """Like :func:`_load_request`, but say that an answer was not saved if the link has ended."""
    try:
        return _load_request(link)
    except OutdatedLink as error:
        if "option" in form_data:
            error.detail = f"{_NOT_SAVED_MESSAGE} {error.detail}"
        raise


def _explain_change(state: RequestState | None) -> str:
    """Explain that a pending request has changed. Its new values are not for the holder of an old link."""
    if state is None:
        return ""
    votes = [vote for vote in list_current_votes(state) if vote.changed and vote.respondent]
    advice = "Use the link in the latest message, or log in."
    if votes:
        name = DisplayNames()[votes[-1].counts_for.name]
        return f"{name} corrected this request after the link was sent. {advice}"
    if state.round > 1:
        return f"This request was revised after the link was sent. {advice}"
    return ""


def _was_answered(record: records.RequestRecord, claim: LinkClaim) -> bool:
    """Return whether the row's answer belongs to the link's question, because a task may ask several.

    After the task has resumed, only the audit log has this information.
    """
    if record.row is None:
        return False
    task_key = record.task_key
    log_entries = reading.read_entries_by_kind(
        task_key, entries.Answer, limit=MAX_VOTE_ATTEMPTS, since=record.row.created_at
    )
    return any(
        (entry.details.ti_id, entry.details.digest) == (claim.ti_id, claim.digest) for entry in log_entries
    )


@router.api_route("/link", methods=["GET", "HEAD"])
def show_link(request: Request) -> Response:
    """Show a link's request. This has no side effects, so email scanners can open it safely."""
    token = QueryParams(request.scope.get(HIDDEN_QUERY_KEY, b"")).get("token", "")
    link = _verify_link(request, token, is_viewing=True)
    stored_request = _load_request(link)
    if not link.is_expired and changes.is_unchanged(request, stored_request.record):
        return Response(status_code=204)
    return _render_link_page(request, stored_request, link)


@router.get("/link/file")
def show_link_file(request: Request) -> Response:
    """Serve an attachment for as long as its link shows the request."""
    query = QueryParams(request.scope.get(HIDDEN_QUERY_KEY, b""))
    link = _verify_link(request, query.get("token", ""), is_file_token=True)
    stored_request = _load_request_for_files(link)
    return media.serve_attachment(stored_request, query.get("sha256", ""), request.headers, link.user)


@router.post("/link/file")
async def upload_link_file(request: Request) -> Response:
    """Receive a file from the script of a link's page, which sends the link's token in a header."""
    query = QueryParams(request.scope.get(HIDDEN_QUERY_KEY, b""))
    link = await run_in_threadpool(_verify_link, request, request.headers.get(_TOKEN_HEADER, ""))
    stored_request = await run_in_threadpool(_load_request_for_files, link)
    upload = await uploads.receive_raw_upload(
        request, link.user, stored_request.task_key, query.get("field", ""), query.get("name", "")
    )
    return JSONResponse(upload.model_dump())


def _load_request_for_files(link: VerifiedLink) -> StoredRequest:
    stored_request = _load_request(link)
    if link.has_ended(stored_request):
        raise ApiError(410, _ENDED_MESSAGE)
    return stored_request


def _allow_files(request: Request, token: str) -> None:
    """Raise the limit for a multipart form. Its URL has the token of the link's files for this purpose."""
    try:
        link = _verify_link(request, token, is_file_token=True)
        file_inputs.allow_files(request, link.user, _load_request_for_files(link).task_key)
    except ApiError as error:
        file_inputs.explain_denial(request, error)


def _render_link_page(
    request: Request,
    stored_request: StoredRequest,
    link: VerifiedLink,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
) -> Response:
    if link.has_ended(stored_request):
        outcome_page = _build_outcome_page(request, stored_request, link, form_data, error)
        if link.is_expired and form_data is None:
            outcome_page.http_status = 410
        return _render(request, outcome_page, stored_request, link)
    file_token = _get_link_keys().sign_file_token(link.token)
    target = _build_target(request, link)._replace(
        file_url=f"{get_base_path(request)}/link/file?token={file_token}",
        multipart_action=f"{get_base_path(request)}/link?files={file_token}",
    )
    page = view.build_page(
        stored_request,
        link.user,
        read_browser_formats(request),
        target,
        allowed_options=link.get_allowed_options(stored_request),
        form_data=form_data,
        error=error,
    )
    return _render(request, page, stored_request, link)


def _build_target(request: Request, link: VerifiedLink) -> Target:
    mark = forms.create_csrf_token(f"link:{link.digest}")
    return Target(f"{get_base_path(request)}/link", mark, token=link.token)


def _render(request: Request, page: Page, stored_request: StoredRequest, link: VerifiedLink) -> Response:
    name = link.claim.user.name
    header = {"who": name, "display_name": DisplayNames()[name], "by_link": True}
    state = changes.describe_page(page, stored_request.record)
    return render_page(request, page.template, page.http_status, page=page, page_state=state, **header)


def _build_outcome_page(
    request: Request,
    stored_request: StoredRequest,
    link: VerifiedLink,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
) -> OutcomePage:
    """Describe what has become of a request, without its content."""
    target = _build_target(request, link)
    page = view.build_outcome_page(stored_request, link.user, target, form_data=form_data, error=error)
    page.url = build_page_url(request, stored_request.record)
    if stored_request.status is RequestStatus.OVER:
        page.current = find_pending_page_url(request, stored_request.record)
    state = stored_request.copy_with_vote_counted().state
    page.title = "This request is closed"
    if page.status.kind == "checking" or stored_request.is_being_revised:
        page.title = "This request has been answered"
    elif page.status.kind == "pending":
        page.title = "This link has expired" if link.is_expired else "This link has been used"
    if state and page.status.kind == "pending":
        user = to_respondent(link.user, state.question.assigned_users)
        vote = state.find_vote(user)
        is_valid = not link.is_expired and stored_request.copy_with_vote_counted().digest == link.claim.digest
        if is_valid and vote is not None:
            page.may_request_changes = state.offers_final_rejection and vote.approved
            page.may_reject = vote.approved or (state.offers_final_rejection and not vote.final)
            page.round_actions = describe_actions(state)
    return page


@router.post("/link")
async def answer_link(request: Request) -> Response:
    """Process the form of a link's page: submit the answer, download a file, or show another page."""
    query = QueryParams(request.scope.get(HIDDEN_QUERY_KEY, b""))
    if query.keys() - {"files"}:
        # The page sends the token in the body, because URLs are logged.
        raise ApiError(400, "Open the link, then answer on its page.")
    if forms.is_multipart(request):
        await run_in_threadpool(_allow_files, request, query.get("files", ""))
    async with forms.open_form(request) as (form_data, files):
        return await _process_form(request, form_data, files)


async def _process_form(
    request: Request, form_data: forms.FormData, files: Mapping[str, UploadFile]
) -> Response:
    is_answer = {"add", "go", "download"}.isdisjoint(form_data)
    token = form_data.get("token", "")
    forms.keep_genuine_form(request, form_data, f"link:{_hash_token(token)}")
    answer = form_data if is_answer else None
    link = await run_in_threadpool(_verify_link, request, token, is_viewing=not is_answer, answer=answer)
    forms.verify_csrf_token(form_data, f"link:{link.digest}")
    if is_answer:
        _enforce_rate_limit(_ANSWER_LIMITER, link.digest)
    stored_request = await run_in_threadpool(_load_request_for_form, link, form_data)
    if (files or not is_answer) and await run_in_threadpool(link.has_ended, stored_request):
        ended_error = ApiError(410, _ENDED_MESSAGE)
        return await run_in_threadpool(
            _render_link_page, request, stored_request, link, form_data, ended_error
        )
    form_data, refusal = await file_inputs.store_files(link.user, stored_request.task_key, form_data, files)
    if refusal:
        return await run_in_threadpool(_render_link_page, request, stored_request, link, form_data, refusal)
    if "download" in form_data:
        download = await run_in_threadpool(downloads.serve_download, stored_request, form_data)
        if download is not None:
            return download
    if not is_answer:
        return await run_in_threadpool(_render_link_page, request, stored_request, link, form_data)
    allowed_options = link.get_allowed_options(stored_request)
    try:
        chosen = list(forms.read_options(form_data, stored_request.question.options))
        if allowed_options is not None and chosen not in ([option] for option in allowed_options):
            raise ApiError(403, f"This link is for {' or '.join(map(repr, allowed_options))} only.")
        # The signed claims identify the question, not the form's hidden fields.
        expected = ShownQuestion(ti_id=link.claim.ti_id, digest=link.claim.digest)
        submission = await run_in_threadpool(_build_submission, link, form_data, stored_request)
        await AnswerService.from_settings().submit_answer(
            stored_request.task_key, replace(submission, expected=expected)
        )
    except ApiError as error:
        if isinstance(error, form_input.ConfirmationRequired):
            await AnswerService.from_settings().check_unconfirmed(stored_request, error.submission)
        current_request = await run_in_threadpool(_load_request_for_form, link, form_data)
        return await run_in_threadpool(_render_link_page, request, current_request, link, form_data, error)
    return await run_in_threadpool(_render_confirmation, request, link, stored_request, submission)


def _build_submission(
    link: VerifiedLink, form_data: forms.FormData, stored_request: StoredRequest
) -> Submission:
    """Convert a form to an answer. A used link shows no values, so it can only take its approval back."""
    if not link.is_used(stored_request):
        return form_input.build_submission(link.user, form_data, stored_request, "link")
    if form_data.getlist("option") != [REJECT]:
        raise ApiError(409, "This link has already been used to answer.", code="link_used")
    expected = ShownQuestion(ti_id=link.claim.ti_id, digest=link.claim.digest)
    values = form_input.read_comment_and_flag(form_data)
    return Submission(link.user, (REJECT,), values, "link", expected)


def _render_confirmation(
    request: Request, link: VerifiedLink, stored_request: StoredRequest, answer: Submission
) -> Response:
    record = records.read_attempt(stored_request.record.ti_id)
    current_request = stored_request
    if record is not None:
        current_request = StoredRequest.from_record_ignoring_errors(record)
    page = _build_outcome_page(request, current_request, link)
    page.receipt = receipt.confirm_answer(stored_request, answer, read_browser_formats(request))
    page.sent_key = browser_storage.build_storage_key(stored_request.record, link.user)
    return _render(request, page, current_request, link)
