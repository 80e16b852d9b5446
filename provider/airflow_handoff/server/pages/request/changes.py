"""Tell an open page that its request has closed or changed."""

from __future__ import annotations

import hashlib
from typing import NamedTuple

from starlette.requests import Request

from airflow_handoff._store import records
from airflow_handoff.server.pages.html import build_page_query, get_base_path
from airflow_handoff.server.services.request import RequestStatus, StoredRequest


class PollResponse(NamedTuple):
    """The response to a page's poll.

    :param text: What has happened, or an empty string if the page can still be answered.
    :param is_final: Whether the page can stop polling.
    """

    text: str = ""
    is_final: bool = False


def build_poll_url(request: Request, stored_request: StoredRequest) -> str:
    """Return the URL that the page of a pending request polls."""
    query = build_page_query(stored_request.record)
    return f"{get_base_path(request)}/changes?{query}&version={_hash_question(stored_request)}"


def read_change(task_key: records.TaskKey, shown_version: str) -> PollResponse:
    """Compare a request with the version that a page shows. Blocks on the database, for one statement."""
    record = records.read_request(*task_key)
    if record is None:
        return PollResponse("This request no longer exists.", is_final=True)
    request = StoredRequest.from_record_ignoring_errors(record)
    if request.status is RequestStatus.OVER or request.is_withdrawn:
        return PollResponse("This request has closed.", is_final=True)
    if request.status is RequestStatus.NOT_ASKED:
        return PollResponse("This request was restarted, and will be asked again.")
    if request.is_being_revised:
        return PollResponse("Changes were requested, so a new draft is being prepared.")
    if request.has_defaults_applied:
        return PollResponse("This request has timed out.")
    if not request.copy_with_vote_counted().is_open:
        return PollResponse("This request has been answered.")
    if _hash_question(request) != shown_version:
        return PollResponse("This request has changed since you opened it.")
    return PollResponse()


def _hash_question(request: StoredRequest) -> str:
    """Return a value that changes with each attempt, round and correction, but not with a plain vote."""
    parts = (request.record.ti_id, request.question_number, request.copy_with_vote_counted().digest)
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]
