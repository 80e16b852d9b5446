"""Answer through a signed link. A GET only displays the request; submitting the form answers it.

A link has its user's current permissions, so it stops working if the account is deactivated. Once it has
expired, was used or its request has closed, it shows only the outcome.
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

from airflow_handoff._schema import entries
from airflow_handoff._store import records
from airflow_handoff.hitl.delivery.token import InvalidLink, LinkClaim
from airflow_handoff.hitl.question import APPROVE, COMMENT, REJECT
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import current_votes, describe_vote
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import Rate
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.drafts import browser_storage, form_input
from airflow_handoff.server.pages.html import home, page_of, render
from airflow_handoff.server.pages.localization import formats_of
from airflow_handoff.server.pages.request import downloads, receipt, view
from airflow_handoff.server.pages.status import status_of, why_closed
from airflow_handoff.server.scope import HIDDEN_QUERY
from airflow_handoff.server.services import signing
from airflow_handoff.server.services.answers.answer import MAX_VOTE_ATTEMPTS, AnswerService
from airflow_handoff.server.services.answers.validation import Submission, sentence
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.users.identity import SignedUser, respondent
from airflow_handoff.server.services.users.respondents import link_denial

router = APIRouter()
_OFF = "Signed links are not enabled. Please log in to answer this request."
_GONE = "The request in this link has been answered or replaced, or its Dag run was deleted."


#: Cached because the key may come from a command, which anonymous requests must not trigger repeatedly.
_keys = functools.cache(signing.link_keys)
#: Rate limits for invalid tokens per client address, and for answers per link.
_INVALID_TOKENS = Rate()
_ANSWERS = Rate()


def _slow_down(limiter: Rate, caller: str) -> None:
    if wait_seconds := limiter.wait(caller):
        raise ApiError(429, "Too many attempts. Try again shortly.", retry_after=math.ceil(wait_seconds))


class Outdated(ApiError):
    """Raised for an authentic link whose request is no longer pending."""

    def __init__(self, detail: str, record: records.RequestRecord | None) -> None:
        super().__init__(410, detail)
        self.record = record
        #: The changes that the user had made on the link's page.
        self.unsent: list[str] = []


def current_page(request: Request, record: records.RequestRecord) -> str | None:
    """Return the URL of the task's pending request, if there is one. That page requires a login."""
    latest_record = records.read_request(*record.coordinates[:4])
    if latest_record is None or OpenRequest.leniently(latest_record).status not in (
        RequestStatus.OPEN,
        RequestStatus.BUSY,
    ):
        return None
    return page_of(request, latest_record)


@dataclass(frozen=True)
class Opened:
    """An authentic link."""

    token: str
    claim: LinkClaim
    person: SignedUser
    is_expired: bool = False

    @property
    def digest(self) -> str:
        """A hash that identifies the token without revealing it."""
        return hashlib.sha256(self.token.encode()).hexdigest()

    def options(self, request: OpenRequest) -> tuple[str, ...] | None:
        """Return the options that the link is limited to. An Approve link also allows Reject."""
        option = self.claim.option
        state = request.state
        if option == APPROVE and state is not None and state.kind == "approval":
            return APPROVE, REJECT
        return None if option is None else (option,)

    def is_used(self, request: OpenRequest) -> bool:
        """Return whether its user has voted through a link since this one was sent."""
        state = request.once_counted().state
        made_at = self.claim.made_at
        if state is None:
            return False
        user = respondent(self.person, state.question.assigned_users)
        # A link from 0.1 has no timestamp, so it may be newer than the votes that a correction cancelled.
        votes = state.votes if made_at is None else (*state.earlier, *state.votes)
        for vote in votes:
            is_own = vote.respondent is not None and vote.respondent.is_same_as(user)
            is_by_link = (vote.channel or state.channel) == "link"
            is_later = made_at is None or vote.responded_at is None or made_at <= vote.responded_at
            if is_own and is_by_link and is_later:
                return True
        return False

    def has_ended(self, request: OpenRequest) -> bool:
        """Return whether the link must no longer give access to the request's content."""
        if self.is_expired or self.is_used(request):
            return True
        return status_of(request.once_counted()).kind != "pending"


def _open(
    request: Request, token: str, *, is_viewing: bool = False, answer: forms.Sent | None = None
) -> Opened:
    """Verify a link.

    :param is_viewing: Whether an expired link can still show the outcome of its request.
    :param answer: The submitted form. An expired link can still retry an answer that was delayed.
    """
    if not (keys := _keys()):
        raise ApiError(404, _OFF)
    try:
        claim = keys.read(token, datetime.now(timezone.utc))
    except InvalidLink as error:
        if error.expired and (is_viewing or answer):
            claim = keys.read(token, datetime.min.replace(tzinfo=timezone.utc))
            expired_link = Opened(token, claim, SignedUser.of(claim), is_expired=True)
            if answer and _has_ticket(expired_link, answer):
                return expired_link
            if is_viewing and _asked(expired_link).status in (RequestStatus.ANSWERED, RequestStatus.OVER):
                return expired_link
        # Only invalid tokens count, because users behind a proxy share an address. A reload has no token.
        if token:
            client_host = request.client.host if request.client else ""
            _slow_down(_INVALID_TOKENS, client_host)
        status = 410 if error.expired else 403
        raise ApiError(status, str(error)) from None
    return Opened(token, claim, SignedUser.of(claim))


def _has_ticket(link: Opened, form_data: forms.Sent) -> bool:
    """Return whether exactly this answer is already waiting."""
    try:
        stored_request = _asked(link)
        place = AnswerService.configured().place_for(_submission(link, form_data, stored_request))
    except ApiError:
        return False
    place.read(stored_request)
    return place.ticket is not None


def _asked(link: Opened) -> OpenRequest:
    """Return a link's request. Raise if it was replaced or the user has lost access."""
    record = records.read_attempt(link.claim.ti_id)
    if record is None:
        raise Outdated(_GONE, None)
    if reason := link_denial(link.person, record.dag_id):
        raise ApiError(403, reason, code="barred")
    stored_request = OpenRequest.of(record)
    if stored_request.state is not None:
        if not stored_request.state.signed_links:
            raise ApiError(403, "Signed links are disabled for this request. Log in to answer it.")
        is_same_question = stored_request.digest == link.claim.digest
    else:
        # Without a state, the task has either finished or not suspended yet.
        is_over = stored_request.status in (RequestStatus.ANSWERED, RequestStatus.OVER)
        is_same_question = is_over and _was_answered(record, link.claim)
    if not is_same_question:
        raise Outdated(_explain_outdated_link(link, stored_request), record)
    return stored_request


def _explain_outdated_link(link: Opened, request: OpenRequest) -> str:
    row = request.record.row
    if request.status is RequestStatus.OVER and row and not row.responded_at:
        return why_closed(request)
    vote = request.state.vote_of(respondent(link.person)) if request.state else None
    if vote is not None and vote.changed:
        next_approvers = receipt.describe_next_approvers(request)
        return f"Your approval has counted, with your corrections. {next_approvers}".strip()
    return _why_changed(request.once_counted().state) or _GONE


def _asked_with(link: Opened, form_data: forms.Sent) -> OpenRequest:
    """Like :func:`_asked`, but list the user's changes if the link has ended."""
    try:
        return _asked(link)
    except Outdated as error:
        request = OpenRequest.leniently(error.record) if error.record else None
        error.unsent = form_input.unsent(request, form_data)
        if "option" in form_data:
            error.detail = f"Your answer was not saved. {error.detail}"
        raise


def _why_changed(state: RequestState | None) -> str:
    """Explain that a pending request has changed. Its new values are not for the holder of an old link."""
    if state is None:
        return ""
    votes = [vote for vote in current_votes(state) if vote.changed and vote.respondent]
    advice = "Use the link in the latest message, or log in."
    if votes:
        return f"{votes[-1].counts_for.name} corrected this request after the link was sent. {advice}"
    if state.round > 1:
        return f"This request was revised after the link was sent. {advice}"
    return ""


def _was_answered(record: records.RequestRecord, claim: LinkClaim) -> bool:
    """Return whether the row's answer belongs to the link's question, because a task may ask several.

    After the task has resumed, only the audit log has this information.
    """
    if record.row is None:
        return False
    task_key = record.coordinates
    log_entries = reading.read_kind(
        task_key, entries.Answer, limit=MAX_VOTE_ATTEMPTS, since=record.row.created_at
    )
    return any(
        (entry.details.ti_id, entry.details.digest) == (claim.ti_id, claim.digest) for entry in log_entries
    )


@router.api_route("/link", methods=["GET", "HEAD"])
def show_link(request: Request) -> Response:
    """Show a link's request. This has no side effects, so email scanners can open it safely."""
    token = QueryParams(request.scope.get(HIDDEN_QUERY, b"")).get("token", "")
    link = _open(request, token, is_viewing=True)
    return _page(request, _asked(link), link)


def _page(
    request: Request, stored_request: OpenRequest, link: Opened, status: int = 200, **content: Any
) -> Response:
    if link.has_ended(stored_request):
        if link.is_expired and not content:
            status = 410
        return _outcome_page(request, stored_request, link, status, **content)
    page = view.build(
        stored_request,
        link.person,
        formats_of(request),
        allowed_options=link.options(stored_request),
        action=f"{home(request)}/link",
        mark=forms.mark(f"link:{link.digest}"),
        token=link.token,
        **content,
    )
    status = page.get("http_status", status)
    return render(request, view.template(page), status, page=page, who=link.claim.person.name, by_link=True)


def _outcome_page(
    request: Request, stored_request: OpenRequest, link: Opened, status: int, **content: Any
) -> Response:
    """Show what has become of a request, without its content."""
    page = view.outcome(
        stored_request,
        link.person,
        action=f"{home(request)}/link",
        mark=forms.mark(f"link:{link.digest}"),
        token=link.token,
        url=page_of(request, stored_request.record),
        **content,
    )
    if stored_request.status is RequestStatus.OVER:
        page["current"] = current_page(request, stored_request.record)
    state = stored_request.once_counted().state
    page["title"] = "This request is closed"
    if page["status"].kind == "checking":
        page["title"] = "The answer is being validated"
    elif page["status"].kind == "pending":
        page["title"] = "This link has expired" if link.is_expired else "This link has been used"
    if state and page["status"].kind == "pending":
        user = respondent(link.person, state.question.assigned_users)
        vote = state.vote_of(user)
        page["own_vote"] = sentence(describe_vote(state, user) or "") if vote else ""
        is_valid = not link.is_expired and stored_request.once_counted().digest == link.claim.digest
        page["may_reject"] = is_valid and vote is not None and vote.approved
    return render(request, "outcome.html", status, page=page, who=link.claim.person.name, by_link=True)


@router.post("/link")
async def answer_link(request: Request) -> Response:
    """Process the form of a link's page: submit the answer, download a file, or show another page."""
    if request.scope.get(HIDDEN_QUERY):
        # The page sends the token in the body, because URLs are logged.
        raise ApiError(400, "Open the link, then answer on its page.")
    form_data = await forms.sent_by(request)
    is_answer = {"add", "go", "download"}.isdisjoint(form_data)
    token = form_data.get("token", "")
    answer = form_data if is_answer else None
    link = await run_in_threadpool(_open, request, token, is_viewing=not is_answer, answer=answer)
    forms.check_mark(form_data, f"link:{link.digest}")
    if is_answer:
        _slow_down(_ANSWERS, link.digest)
    stored_request = await run_in_threadpool(_asked_with, link, form_data)
    if not is_answer and await run_in_threadpool(link.has_ended, stored_request):
        ended_error = ApiError(410, "This link has expired or was used, or its request has closed.")
        return await run_in_threadpool(
            _outcome_page, request, stored_request, link, 410, form_data=form_data, error=ended_error
        )
    if "download" in form_data:
        download = await run_in_threadpool(downloads.file_for, stored_request, form_data)
        if download is not None:
            return download
    if not is_answer:
        return await run_in_threadpool(_page, request, stored_request, link, form_data=form_data)
    allowed_options = link.options(stored_request)
    try:
        if allowed_options is not None and form_data.getlist("option") not in (
            [option] for option in allowed_options
        ):
            raise ApiError(403, f"This link is for {' or '.join(map(repr, allowed_options))} only.")
        # The signed claims identify the question, not the form's hidden fields.
        expected = {"ti_id": link.claim.ti_id, "digest": link.claim.digest}
        submission = await run_in_threadpool(_submission, link, form_data, stored_request)
        await AnswerService.configured().answer(
            stored_request.task_key, replace(submission, expected=expected)
        )
    except ApiError as error:
        current_request = await run_in_threadpool(_asked_with, link, form_data)
        return await run_in_threadpool(
            _page, request, current_request, link, error.status, form_data=form_data, error=error
        )
    return await run_in_threadpool(_confirm, request, link, stored_request, submission)


def _submission(link: Opened, form_data: forms.Sent, stored_request: OpenRequest) -> Submission:
    """Convert a form to an answer. A used link shows no values, so it can only take its approval back."""
    if not link.is_used(stored_request):
        return form_input.submission(link.person, form_data, stored_request, "link")
    if form_data.getlist("option") != [REJECT]:
        raise ApiError(409, "This link has already been used to answer.", code="link_used")
    comment = form_input.comment_in(form_data)
    expected = {"ti_id": link.claim.ti_id, "digest": link.claim.digest}
    values = {COMMENT: comment} if comment else {}
    return Submission(link.person, (REJECT,), values, "link", expected)


def _confirm(request: Request, link: Opened, stored_request: OpenRequest, answer: Submission) -> Response:
    record = records.read_attempt(stored_request.record.ti_id)
    current_request = OpenRequest.leniently(record) if record is not None else stored_request
    text = receipt.confirm_answer(stored_request, answer, formats_of(request))
    notice = {"kind": "good", "title": "Answer saved.", "text": text}
    notice["forget"] = browser_storage.storage_key(stored_request.record, link.person)
    return _outcome_page(request, current_request, link, 200, notice=notice)
