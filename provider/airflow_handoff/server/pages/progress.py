"""Track a Dag run after an answer, until it ends or has another request for the same user."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple
from urllib.parse import urlencode

from fastapi import Query, Request, Response
from fastapi.responses import JSONResponse, RedirectResponse
from fastapi.routing import APIRouter

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.inbox import RequestKey
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.server.caller import User
from airflow_handoff.server.pages.html import build_page_url, get_base_path, join_query
from airflow_handoff.server.pages.inbox.list_query import ListQuery, read_position
from airflow_handoff.server.pages.inbox.one_by_one import build_list_url
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.lists.next_request import RequestQueue
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

router = APIRouter()

_ENDINGS = {"success": "This process has finished.", "failed": "This process has stopped with an error."}
_Identifier = Annotated[str, Query(min_length=1, max_length=1000, pattern=r"^[^\x00]*$")]


class FollowLinks(NamedTuple):
    """The content of ``_follow.html``.

    :param progress_url: The URL that the page polls.
    :param next_url: The URL that reserves and opens the next request.
    """

    progress_url: str
    next_url: str


def build_follow_links(
    request: Request, notice: Mapping[str, Any] | None, position: ListQuery | None, shown: str = ""
) -> FollowLinks | None:
    """Return the links for the run that a confirmation names, if any.

    :param position: The list from which the user came.
    :param shown: The attempt of the request that the page shows. It watches that one itself.
    """
    if not (notice and notice.get("run")):
        return None
    dag_id, run_id = notice["run"]
    position_query = position.encode_position() if position else None
    query = join_query(
        urlencode({"dag_id": dag_id, "run_id": run_id}), position_query, shown and f"shown={shown}"
    )
    path = f"{get_base_path(request)}/progress"
    return FollowLinks(f"{path}?{query}", f"{path}/next?{query}")


def reserve_next_request(
    user: BaseUser, dag_id: str, run_id: str, position: ListQuery | None, shown: str = ""
) -> StoredRequest | None:
    """Reserve a run's oldest request that waits for the user and is free. Blocks on the database."""
    return _build_queue(user, dag_id, run_id, position or ListQuery(), shown).reserve_first_free()


def _build_queue(user: BaseUser, dag_id: str, run_id: str, position: ListQuery, shown: str) -> RequestQueue:
    """Return a run's requests that wait for the user, within the filters of their list."""
    filters = replace(position.filters, dag_ids=[dag_id], run_id=run_id)
    view = position.view if position.view in inbox.PERSONAL_VIEWS else "mine"
    keys = inbox.list_keys(user, view, filters, "oldest")
    others = (key for key in _put_seen_last(keys, position) if key.ti_id != shown)
    return RequestQueue(user, others, includes_filled=bool(position.filled))


def _put_seen_last(keys: inbox.ListedKeys, position: ListQuery) -> Iterator[RequestKey]:
    """Yield the requests that the user has left for later after the others."""
    yield from (key for key in keys if not position.has_seen(key.ti_id))
    yield from (key for key in keys if position.has_seen(key.ti_id))


@router.get("/progress/next")
def open_next_request(
    request: Request, dag_id: _Identifier, run_id: _Identifier, user: User, sent: str = "", shown: str = ""
) -> Response:
    """Reserve and open the user's next request of a run. Since the poll, a colleague may have taken it."""
    position = read_position(request)
    notice_query = urlencode({"sent": sent}) if sent else ""
    chosen = reserve_next_request(user, dag_id, run_id, position, shown)
    if chosen is None:
        url = build_list_url(request, position or ListQuery())
    else:
        url = _build_request_url(request, chosen, position)
    return RedirectResponse(join_query(url, notice_query), 303)


def _build_request_url(request: Request, stored_request: StoredRequest, position: ListQuery | None) -> str:
    position_query = position.encode_position() if position else None
    return join_query(build_page_url(request, stored_request.record), position_query)


@router.get("/progress")
def report_progress(
    request: Request, dag_id: _Identifier, run_id: _Identifier, user: User, shown: str = ""
) -> Response:
    """Return the user's next request of a run without reserving it, or else why there is none."""
    position = read_position(request)
    queue = _build_queue(user, dag_id, run_id, position or ListQuery(), shown)
    if waiting := queue.find_first_free():
        url = _build_request_url(request, waiting, position)
        return JSONResponse({"next": {"url": url, "subject": shorten_text(waiting.question.subject, 120)}})
    if queue.taken_count:
        return JSONResponse({"taken": "Colleagues opened your other requests about this recently."})
    runs = records.read_runs(run_id, dag_id)
    ending = _ENDINGS.get(runs[0].state) if runs else None
    if ending and apiserver.may_access(user, "GET", "RUN", dag_id):
        # Below the outdated receipt of a request that was rejected since, it would read like an approval.
        return JSONResponse({"ending": "" if shown else ending})
    return JSONResponse({})
