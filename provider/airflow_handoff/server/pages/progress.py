"""Track a Dag run after an answer, until it ends or has another request for the same user."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple
from urllib.parse import urlencode

from fastapi import Query, Request, Response
from fastapi.responses import JSONResponse
from fastapi.routing import APIRouter

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._text import shorten_text
from airflow_handoff.hitl.delivery import links
from airflow_handoff.server.caller import User
from airflow_handoff.server.pages.html import build_page_url, get_base_path
from airflow_handoff.server.services.lists import inbox
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

router = APIRouter()

_ENDINGS = {"success": "The run has finished.", "failed": "The run has failed."}
_Identifier = Annotated[str, Query(min_length=1, max_length=1000, pattern=r"^[^\x00]*$")]


class FollowLinks(NamedTuple):
    """The content of ``_follow.html``.

    :param progress_url: The URL that the page polls.
    :param run_path: The run in the Airflow UI, if the user may read it.
    """

    progress_url: str
    run_path: str | None


def build_follow_links(
    request: Request, user: BaseUser, notice: Mapping[str, Any] | None, position: str | None
) -> FollowLinks | None:
    """Return the links for the run that a confirmation names, if any. Blocks on the database.

    :param position: The query of the list from which the user came.
    """
    if not (notice and notice.get("run")):
        return None
    dag_id, run_id = notice["run"]
    query = "&".join(filter(None, (urlencode({"dag_id": dag_id, "run_id": run_id}), position)))
    run_path = None
    if apiserver.may_access(user, "GET", "RUN", dag_id):
        run_path = links.build_run_path(dag_id, run_id)
    return FollowLinks(f"{get_base_path(request)}/progress?{query}", run_path)


def find_next_request(user: BaseUser, dag_id: str, run_id: str) -> StoredRequest | None:
    """Return a run's oldest request that waits for the user. Blocks on the database."""
    filters = RequestFilters(dag_ids=[dag_id], run_id=run_id)
    requests = inbox.list_requests(user, "mine", filters, "oldest", limit=1, offset=0).requests
    return requests[0] if requests else None


@router.get("/progress")
def report_progress(request: Request, dag_id: _Identifier, run_id: _Identifier, user: User) -> Response:
    """Return the run's oldest request that waits for the user, or else whether the run has ended."""
    if waiting := find_next_request(user, dag_id, run_id):
        url = build_page_url(request, waiting.record)
        if "list" in request.query_params:
            url += f"&{urlencode({'list': request.query_params['list']})}"
        return JSONResponse({"next": {"url": url, "subject": shorten_text(waiting.question.subject, 120)}})
    runs = records.read_runs(run_id, dag_id)
    ending = _ENDINGS.get(runs[0].state) if runs else None
    if ending and apiserver.may_access(user, "GET", "RUN", dag_id):
        return JSONResponse({"ending": ending})
    return JSONResponse({})
