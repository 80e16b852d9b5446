"""The pages' routes below ``/handoff``; whoever is not logged in is sent to Airflow's login, and back."""

from __future__ import annotations

import base64
import logging
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

from fastapi import Depends, FastAPI, Query, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.responses import RedirectResponse
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.server.caller import Client, InLoop, User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, link, lists, view
from airflow_handoff.server.pages.html import Sealed, home, page_of, render
from airflow_handoff.server.services import delegations, withdrawal
from airflow_handoff.server.services.answer import AnswerService
from airflow_handoff.server.services.request import OpenRequest, Place

log = logging.getLogger(__name__)

router = APIRouter()
#: Where Airflow mounts our routes.
MOUNT = "/handoff"
#: What a page says of what its reader has done, by its address.
_DONE = {
    "1": "Your answer was taken.",
    "withdrawn": "This request is withdrawn.",
    "handed": "This request is handed over.",
    "unsure": "This request is handed over. Airflow cannot tell here who is somebody: is the name right?",
}


async def _place(
    request: Request,
    dag_id: Annotated[str, Query(min_length=1, max_length=1000)],
    run_id: Annotated[str, Query(min_length=1, max_length=1000)],
    task_id: Annotated[str, Query(min_length=1, max_length=1000)],
    map_index: Annotated[int, Query(ge=-1, le=2**31 - 1)] = -1,
    iteration: InLoop = None,
) -> Place:
    """Read which request a page is about; Airflow's own buttons name an iteration by its region."""
    try:
        return Place(dag_id, run_id, task_id, map_index, iteration or records.Region.of(request.query_params))
    except ValueError:
        raise ApiError(400, "region_id and region_index do not name a task instance.") from None


ThePlace = Annotated[Place, Depends(_place)]


def _found(place: Place, user: Any) -> OpenRequest:
    """Return the request at *place*, if *user* may read it."""
    if not apiserver.may_access(user, "GET", "HITL_DETAIL", place.dag_id):
        raise ApiError(403, f"You may not read requests of the Dag {place.dag_id}.")
    return OpenRequest.at(place)


def _page(request: Request, asked: OpenRequest, user: Any, status: int = 200, **rest: Any) -> Response:
    way, mark = lists.way_on(request), forms.mark(f"user:{user.get_id()}")
    action = "&".join(filter(None, (page_of(request, asked.record), way.get("list"))))
    page = view.with_run(view.build(asked, user, action=action, mark=mark, way=way, **rest), user)
    page = view.with_history(page, user)
    return render(request, "answer.html", status, page=page, who=user.get_name())


@router.get("/answer")
def answer_page(request: Request, place: ThePlace, user: User, sent: str = "") -> Response:
    """Show one request, with the form that answers it; *sent* after an answer to it, or to the one before."""
    thanks: dict[str, Any] | None = {"kind": "good", "title": _DONE[sent]} if sent in _DONE else None
    if thanks and sent == "1" and "list" in request.query_params:
        thanks["title"] += " This is the next request."
    elif thanks and sent == "1":
        thanks["lines"] = [("See what else waits for you", f"{home(request)}/next")]
    return _page(request, _found(place, user), user, notice=thanks)


@router.post("/withdraw")
async def send_withdrawal(request: Request, place: ThePlace, user: User, airflow: Client) -> Response:
    """End a request that a run of the reader's asks."""
    sent = await forms.sent_by(request)
    forms.check_mark(sent, f"user:{user.get_id()}")
    asked = await run_in_threadpool(_found, place, user)
    try:
        await withdrawal.withdraw(asked, sent.get("ti_id", ""), sent.get("note", ""), user, airflow)
    except ApiError as refused:
        return await run_in_threadpool(_page, request, asked, user, refused.status, refused=refused)
    return RedirectResponse(f"{page_of(request, asked.record)}&sent=withdrawn", 303)


@router.post("/hand-over")
async def send_hand_over(request: Request, place: ThePlace, user: User) -> Response:
    """Let somebody else answer in the reader's place."""
    sent = await forms.sent_by(request)
    forms.check_mark(sent, f"user:{user.get_id()}")
    asked = await run_in_threadpool(_found, place, user)
    whom = sent.get("to", "").strip()
    try:
        if not whom:
            raise ApiError(409, "Say who is to answer.")
        await run_in_threadpool(
            delegations.hand_over, asked, user, sent.get("from"), whom, sent.get("note", "")
        )
    except ApiError as refused:
        told = ApiError(409, refused.detail)
        return await run_in_threadpool(_page, request, asked, user, refused.status, refused=told)
    done = "handed" if await run_in_threadpool(delegations.can_verify_user, whom) else "unsure"
    return RedirectResponse(f"{page_of(request, asked.record)}&sent={done}", 303)


@router.post("/answer")
async def send_answer(request: Request, place: ThePlace, user: User, airflow: Client) -> Response:
    """Take the answer of a page's form, once."""
    sent = await forms.sent_by(request)
    forms.check_mark(sent, f"user:{user.get_id()}")
    asked = await run_in_threadpool(_found, place, user)
    try:
        if not await run_in_threadpool(apiserver.may_access, user, "PUT", "HITL_DETAIL", place.dag_id):
            raise ApiError(403, f"You may not answer requests of the Dag {place.dag_id}.")
        await AnswerService.configured().answer(place, forms.given(user, sent, asked, "page"), airflow)
    except ApiError as refused:
        return await run_in_threadpool(_refused_page, request, place, user, sent, refused)
    way = lists.way_on(request).get("list")
    there = f"{home(request)}/next?{way}" if way else page_of(request, asked.record)
    return RedirectResponse(f"{there}&sent=1", 303)


def _refused_page(request: Request, place: Place, user: Any, sent: forms.Sent, refused: ApiError) -> Response:
    """Show the page again: with the input if the question is still the same, else with the open one."""
    asked = _found(place, user)
    if sent.get("digest") == asked.digest and sent.get("ti_id") == asked.record.ti_id:
        return _page(request, asked, user, refused.status, sent=sent, refused=refused)
    if refused.code == "asked_again":
        said = "This request has been asked again since you opened it, and your answer was not taken."
        refused = ApiError(409, f"{said} What you see here is the open question.")
    return _page(request, asked, user, refused.status, refused=refused)


@router.get("/to/{packed}")
async def go_back(request: Request, packed: str, _user: User) -> Response:
    """Return to one of our pages after a login."""
    path = unpacked(packed)
    if path is None:
        raise ApiError(404, "There is no such page.")
    return RedirectResponse(f"{home(request)}{path}", 302)


def unpacked(text: str) -> str | None:
    """Decode the path that :func:`_login` has encoded, or return ``None``."""
    try:
        path = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)).decode()
    except ValueError:
        return None
    # Never a redirect to another host.
    ours = path.startswith("/") and not path.startswith("//")
    return path if ours and not set(path) & set("\\\r\n\t\0") else None


def _login(request: Request) -> Response:
    """Redirect to Airflow's login, which redirects back to the page."""
    root = home(request)
    path = request.url.path.removeprefix(root)
    wanted = f"{path}?{request.url.query}" if request.url.query else path
    base = apiserver.base_url().rstrip("/")
    # Base64 survives however often a login page decodes the address.
    packed = base64.urlsafe_b64encode(wanted.encode()).decode().rstrip("=")
    mine = f"{base}{MOUNT}" if base else f"{request.url.scheme}://{request.url.netloc}{root}"
    back = quote(f"{mine}/to/{packed}", safe="")
    return RedirectResponse(f"{root.removesuffix(MOUNT)}/api/v2/auth/login?next={back}", 302)


def _message(request: Request, status: int, text: str, title: str = "Not possible", **more: Any) -> Response:
    return render(request, "message.html", status, title=title, text=text, **more)


async def _refused(request: Request, error: Any) -> Response:
    by_link = request.url.path.endswith("/link")
    inbox = (f"{home(request)}/inbox", "Log in and see what waits for you") if by_link else None
    response = _message(request, error.status, error.detail, by_link=by_link, link=inbox)
    if error.retry_after is not None:
        response.headers["Retry-After"] = str(error.retry_after)
    return response


async def _http(request: Request, error: Any) -> Response:
    if error.status_code in (401, 403) and not request.url.path.endswith("/link"):
        # There is no login, or it has expired.
        if request.method in ("GET", "HEAD"):
            return _login(request)
        text = "You are not logged in any more: log in in another tab, then send this page again."
        return _message(request, 401, text, "Not logged in")
    text = "There is no such page." if error.status_code == 404 else str(error.detail)
    return _message(request, error.status_code, text)


async def _malformed(request: Request, _error: Any) -> Response:
    text = "The address is not complete: open the page from a link, or from the list of requests."
    return _message(request, 400, text)


async def _unreadable(request: Request, error: Any) -> Response:
    log.error("A request cannot be read: %s", error)
    return _message(request, 503, str(error), "Not readable")


def build() -> ASGIApp:
    """Build the pages."""
    app = FastAPI(openapi_url=None, docs_url=None, redoc_url=None)
    app.add_exception_handler(ApiError, _refused)
    app.add_exception_handler(HTTPException, _http)
    app.add_exception_handler(HandoffError, _unreadable)
    app.add_exception_handler(RequestValidationError, _malformed)
    for part in (router, link.router, lists.router):
        app.include_router(part)
    app.mount("/static", StaticFiles(directory=Path(__file__).parent / "static"))
    return Sealed(app)
