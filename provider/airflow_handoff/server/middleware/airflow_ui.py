"""Extend the HITL details that the Airflow UI receives for a Handoff request.

* Prefill fields from a link. The UI of Airflow 3.3 and 3.4 ignores field values in links, and 3.1 and 3.2
  apply them only to fields without a default. The link's query is read from the ``Referer`` header.
* Show the current status, and link to the request page. There, users correct a table instead of editing its
  patch as JSON.
* Mark which question was displayed; see ``shown_question.py``.
* Show why the user's last answer was not accepted. The UI displays no reason before Airflow 3.4, and none for
  a 403 since. The reason is stored for a few minutes in a cookie scoped to the request's URL.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import unquote, urlsplit

import itsdangerous
from starlette.requests import Request

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.delivery.links import prefill_fields
from airflow_handoff.hitl.fields.schema import list_file_fields
from airflow_handoff.hitl.presentation.text import escape_markdown
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.middleware import airflow_status
from airflow_handoff.server.services import signing
from airflow_handoff.server.services.answers import shown_question
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff

log = logging.getLogger(__name__)

#: The cookie that stores the last error message.
COOKIE = "handoff-refused"
#: Its lifetime in seconds, and its size in bytes.
COOKIE_LIFETIME_SECONDS = 600
MAX_COOKIE_BYTES = 2000
_SALT = "airflow-handoff.refusal"


def extend_hitl_details(exchange: Exchange) -> BufferedResponse:
    """Extend a HITL detail response, or a list of them, for a browser."""
    request = exchange.request
    reply = exchange.response
    is_from_page = shown_question.is_from_browser_page(request.headers)
    if not is_from_page and not request.cookies:
        return reply
    content = reply.parse_json()
    if not isinstance(content, dict):
        return reply
    details = content.get("hitl_details", [content])
    all_requests = _load_handoff_requests(details)
    if not all_requests:
        return reply
    unanswered_details = [detail for detail in details if not detail.get("response_received")]
    unanswered_keys = set(map(shown_question.parse_task_key, unanswered_details))
    requests = {
        task_key: request for task_key, request in all_requests.items() if task_key in unanswered_keys
    }
    is_single_detail = details == [content]
    # If this setting is off, answers go directly to Airflow's endpoint, which ignores the markers.
    is_guarded = settings.get_boolean("guard_airflow_api")
    if not is_from_page:
        needs_cookie = is_guarded and is_single_detail
        return _add_marker_cookie(exchange, content, requests) if needs_cookie else reply
    if settings.get_boolean("ui_details"):
        _add_statuses(details, all_requests, request)
        for detail in unanswered_details:
            if is_single_detail:
                _add_values_and_error(detail, request)
            if is_guarded:
                _hide_json_editors(detail, requests)
    if is_guarded:
        shown_question.add_markers(details, requests)
    return reply.copy_with_json(content)


def _add_statuses(
    details: list[dict[str, Any]], requests: Mapping[TaskKey, StoredRequest], request: Request
) -> None:
    """Add the statuses, without letting a failure keep the markers from being added."""
    try:
        airflow_status.add_statuses(details, requests, request.scope.get("root_path", ""))
    except Exception:
        log.exception("Could not add the status of a request to the Airflow UI")


def _add_marker_cookie(
    exchange: Exchange, detail: dict[str, Any], requests: Mapping[TaskKey, StoredRequest]
) -> BufferedResponse:
    """Identify the question in a cookie, for a browser that does not say which page it is on."""
    reply = exchange.response
    path = shown_question.get_answer_path(exchange.request.scope)
    if not path:
        return reply
    cookie = shown_question.build_marker_cookie(detail, requests, path)
    if cookie is None:
        return reply
    return replace(reply, headers=(*reply.headers, (b"set-cookie", cookie.encode("latin-1"))))


def _add_values_and_error(detail: dict[str, Any], request: Request) -> None:
    """Prefill the fields of a single request from its link, and show why the last answer was refused."""
    if not (task_key := shown_question.parse_task_key(detail)):
        return
    if isinstance(detail.get("params"), dict):
        detail["params"] = prefill_fields(detail["params"], _get_referer_query(request, task_key))
    if reason := _read_error_cookie(request):
        notice = f"> **Your last answer was not accepted.** {escape_markdown(' '.join(reason.split()))}"
        detail["body"] = f"{notice}\n\n{detail.get('body') or ''}".rstrip()


def _hide_json_editors(detail: dict[str, Any], requests: Mapping[Any, StoredRequest]) -> None:
    """Remove the JSON editors of files, and those of a table unless a link has filled them in.

    Omitting such a field keeps its file or the patch.
    """
    request = requests.get(shown_question.parse_task_key(detail))
    if request is None or request.state is None:
        return
    params = detail.get("params") or {}
    form = request.state.question.form
    file_fields = list_file_fields(form)
    for name in form.keys() & params.keys():
        is_patch = request.state.table is not None and name in PATCH_FIELDS
        if name in file_fields or (is_patch and params[name].get("value") == form[name].value):
            del params[name]


def _get_referer_query(request: Request, task_key: TaskKey) -> str:
    """Return the query of the page that sent the request, if it is the page of the task at *task_key*."""
    task: tuple[str, ...] = ()
    with contextlib.suppress(ValueError):  # The Referer is not a valid URL.
        referer = urlsplit(request.headers.get("referer", ""))
        match [unquote(part) for part in referer.path.rpartition("/dags/")[2].split("/")]:
            case [dag_id, "runs", run_id, "tasks", task_id, "required_actions"]:
                task = dag_id, run_id, task_id, "-1"
            case [dag_id, "runs", run_id, "tasks", task_id, "mapped", index, "required_actions"]:
                task = dag_id, run_id, task_id, index
    if task != (task_key.dag_id, task_key.run_id, task_key.task_id, str(task_key.map_index)):
        return ""
    return referer.query


def _load_handoff_requests(details: list[dict[str, Any]]) -> dict[Any, StoredRequest]:
    """Load the Handoff requests among *details*. They may have changed since Airflow read them."""
    task_keys = [task_key for task_key in map(shown_question.parse_task_key, details) if task_key is not None]
    requests = {}
    for record in records.read_requests(task_keys):
        with contextlib.suppress(HandoffError):  # Reported by the task and the answer service.
            if is_handled_by_handoff(record):
                requests[record.task_key] = StoredRequest.from_record(record)
    return requests


# -- Error messages


def build_error_cookie(reason: str, path: str) -> str:
    """Return the ``Set-Cookie`` value that stores *reason* for *path*. An empty reason clears it."""
    signer = signing.build_serializer(_SALT) if reason else None
    value = ""
    max_age = 0
    if signer is not None:
        value = str(signer.dumps(reason.encode(errors="replace")[:MAX_COOKIE_BYTES].decode(errors="ignore")))
        max_age = COOKIE_LIFETIME_SECONDS
    return f"{COOKIE}={value}; Path={path}; Max-Age={max_age}; HttpOnly; SameSite=Strict"


def _read_error_cookie(request: Request) -> str:
    """Return the error message in the cookie, or an empty string.

    The cookie is signed, because other applications on the same host can set cookies too.
    """
    value = request.cookies.get(COOKIE)
    if not value:
        return ""
    signer = signing.build_serializer(_SALT)
    if signer is None:
        return ""
    try:
        return str(signer.loads(value, max_age=COOKIE_LIFETIME_SECONDS))
    except itsdangerous.BadData:
        return ""


def record_answer_error(task_key: TaskKey, username: str, error: ApiError, values: Mapping[str, Any]) -> None:
    """Write the error to the task's audit log. Blocks on the database."""
    details = entries.InvalidAnswer(channel="airflow", code=error.code, reason=error.detail)
    try:
        record = records.read_request(*task_key) if error.status == 400 else None
        if record and StoredRequest.from_record_ignoring_errors(record).build_masker()(values) != values:
            details.reason = (
                "The answer is invalid. The reason is not recorded, because it may quote a secret."
            )
        audit_log.append_entry(details, task_key, username)
    except Exception:
        log.warning(
            "Could not write the audit log entry for an invalid answer to %s", task_key.task_id, exc_info=True
        )
