"""The page on which users delegate their requests for a range of days."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse

from airflow_handoff.server.caller import User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.html import home, render
from airflow_handoff.server.pages.inbox import lists
from airflow_handoff.server.pages.localization import days, formats_of, submitted_formats
from airflow_handoff.server.services.users import delegations

router = APIRouter()


@router.get("/out-of-office")
def show(request: Request, user: User, sent: str = "") -> Response:
    """Show the user's delegations, and the form for a new one."""
    return _page(request, user, notice=forms.read_notice(sent, user))


@router.post("/out-of-office")
async def submit(request: Request, user: User) -> Response:
    """Create or revoke a delegation."""
    sent = await forms.sent_by(request)
    forms.check_mark(sent, f"user:{user.get_id()}")
    revokes = "revoke" in sent
    try:
        notice = await run_in_threadpool(_revoke if revokes else _delegate, user, sent)
    except ApiError as error:
        shown = {"notice": {"kind": "bad", "title": error.detail}, "typed": {} if revokes else dict(sent)}
        return await run_in_threadpool(_page, request, user, error.status, **shown)
    return RedirectResponse(f"{home(request)}/out-of-office?{notice}", 303)


def _delegate(user: Any, sent: forms.Sent) -> str:
    # Only users who may delegate are allowed to search the accounts.
    if not delegations.may_delegate(user):
        raise ApiError(403, "You may not answer requests, and so cannot delegate.")
    receiver = sent.get("to", "").strip()
    if not 0 < len(receiver) <= 250 or not receiver.isprintable():
        raise ApiError(400, "Enter the name, username or email address of your delegate.")
    start, until = days(sent.get("first", ""), sent.get("last", ""), submitted_formats(sent).zone)
    if until is None or until <= datetime.now(timezone.utc):
        raise ApiError(400, "Enter a last day that is today or later.")
    made, pending = delegations.delegate(user, None, users.resolve(receiver), until, start)
    text = f"It applies to {pending} pending request{'s' if pending != 1 else ''}." if pending else ""
    if not delegations.can_verify_user(made.receiver):
        text += " Airflow cannot verify this username, so check its spelling."
    return forms.notice(user, f"Delegation to {made.receiver} saved.", text)


def _revoke(user: Any, sent: forms.Sent) -> str:
    given, _ = delegations.concerning(user)
    found = next((one for one in given if f"{one.until.isoformat()} {one.receiver}" == sent["revoke"]), None)
    if found is None:
        raise ApiError(404, "This delegation has already ended.")
    delegations.end(user, found.delegator, found.receiver, found.until)
    return forms.notice(user, f"Delegation to {found.receiver} revoked.")


def _page(request: Request, user: Any, status: int = 200, **content: Any) -> Response:
    given, received = delegations.concerning(user)
    may_delegate = delegations.may_delegate(user)
    now = datetime.now(formats_of(request).zone)
    return render(
        request,
        "out_of_office.html",
        status,
        **users.header(user),
        **{"typed": {}} | content,
        titles=lists.TITLES,
        query=lists.ListQuery(),
        given=given,
        received=received,
        may_delegate=may_delegate,
        users=users.colleagues(user) if may_delegate else (),
        names=users.Names(),
        now=now,
        mark=forms.mark(f"user:{user.get_id()}"),
    )
