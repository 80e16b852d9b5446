"""The page on which users delegate their requests for a range of days."""

from __future__ import annotations

from datetime import UTC, datetime, tzinfo
from typing import TYPE_CHECKING, Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse

from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.hitl.delegation import DelegationGrant
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_day
from airflow_handoff.server.caller import User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.html import get_base_path, render_page
from airflow_handoff.server.pages.inbox import lists
from airflow_handoff.server.pages.inbox.list_query import ListQuery
from airflow_handoff.server.pages.localization import (
    parse_date_range,
    read_browser_formats,
    read_submitted_formats,
)
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.services.users import delegations
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.respondents import can_verify_user

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

router = APIRouter()


@router.get("/out-of-office")
def show(request: Request, user: User, sent: str = "") -> Response:
    """Show the user's delegations, and the form for a new one."""
    confirmation = forms.read_notice(sent, user)
    return _render_delegations(request, user, notice=confirmation and Notice.from_confirmation(confirmation))


@router.post("/out-of-office")
async def submit(request: Request, user: User) -> Response:
    """Create or revoke a delegation."""
    form_data = await forms.read_form_data(request)
    forms.verify_csrf_token(form_data, f"user:{user.get_id()}")
    if "revoke" in form_data:
        handle_form = _revoke_delegation
        typed_values = {}
    else:
        handle_form = _create_delegation
        typed_values = dict(form_data)
    try:
        notice = await run_in_threadpool(handle_form, user, form_data)
    except ApiError as error:
        error_notice = Notice("bad", error.detail)
        return await run_in_threadpool(
            _render_delegations, request, user, error.status, notice=error_notice, typed=typed_values
        )
    return RedirectResponse(f"{get_base_path(request)}/out-of-office?{notice}", 303)


def _create_delegation(user: BaseUser, form_data: forms.FormData) -> str:
    # Only users who may delegate are allowed to search the accounts.
    if not delegations.may_delegate(user):
        raise ApiError(403, "You may not answer requests, and so cannot delegate.")
    receiver = form_data.get("to", "").strip()
    if not 0 < len(receiver) <= 250 or not receiver.isprintable():
        raise ApiError(400, "Enter the name, username or email address of your delegate.")
    zone = read_submitted_formats(form_data).zone
    start, until = parse_date_range(form_data.get("first", ""), form_data.get("last", ""), zone)
    if until is None or until <= datetime.now(UTC):
        raise ApiError(400, "Enter a last day that is today or later.")
    delegation, reach = delegations.create_delegation(
        user, delegator=None, receiver=users.resolve_username(receiver), until=until, start=start
    )

    sentences = [f"It replaces the longer one {_describe_period(old, zone)}." for old in reach.replaced]
    if reach.answerable:
        sentences.append(f"It applies to {format_count_with_noun(len(reach.answerable), 'pending request')}.")
    sentences += reach.limits
    if not can_verify_user(delegation.receiver):
        sentences.append("Airflow cannot verify this username, so check its spelling.")
    text = " ".join(sentences)
    return forms.build_notice_query(user, f"Delegation to {DisplayNames()[delegation.receiver]} saved.", text)


def _revoke_delegation(user: BaseUser, form_data: forms.FormData) -> str:
    outgoing, _ = delegations.list_user_delegations(user)
    for delegation in outgoing:
        if f"{delegation.until.isoformat()} {delegation.receiver}" == form_data["revoke"]:
            delegations.end_delegation(user, delegation.delegator, delegation.receiver, delegation.until)
            name = DisplayNames()[delegation.receiver]
            if sum(other.receiver == delegation.receiver for other in outgoing) == 1:
                return forms.build_notice_query(user, f"Delegation to {name} revoked.")
            period = _describe_period(delegation, read_submitted_formats(form_data).zone)
            return forms.build_notice_query(
                user, f"Delegation to {name} {period} revoked.", "The other dates still apply."
            )
    raise ApiError(404, "This delegation has already ended.")


def _describe_period(delegation: DelegationGrant, zone: tzinfo) -> str:
    def name_day(time: datetime) -> str:
        return format_day(time.astimezone(zone).date(), Formats("en"))

    until = f"until {name_day(delegation.until)}"
    return f"from {name_day(delegation.start)} {until}" if delegation.start else until


def _render_delegations(request: Request, user: BaseUser, status: int = 200, **content: Any) -> Response:
    outgoing, incoming = delegations.list_user_delegations(user)
    may_delegate = delegations.may_delegate(user)
    now = datetime.now(read_browser_formats(request).zone)
    content.setdefault("typed", {})
    return render_page(
        request,
        "out_of_office.html",
        status,
        **users.build_header_context(user),
        **content,
        titles=lists.TITLES,
        query=ListQuery(),
        given=outgoing,
        received=incoming,
        may_delegate=may_delegate,
        users=users.list_other_names(user) if may_delegate else (),
        names=DisplayNames(),
        now=now,
        mark=forms.create_csrf_token(f"user:{user.get_id()}"),
    )
