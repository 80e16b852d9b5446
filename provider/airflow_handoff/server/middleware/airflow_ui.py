"""Extend the HITL details that the Airflow UI receives for a pending Handoff request.

* Prefill fields from a link. The UI of Airflow 3.3 and 3.4 ignores field values in links, and 3.1 and 3.2
  apply them only to fields without a default. The link's query is read from the ``Referer`` header.
* Link to the request page, on which users correct a table instead of editing its patch as JSON.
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
from airflow_handoff.hitl.delivery.links import prefilled, request_query
from airflow_handoff.hitl.presentation.text import escaped
from airflow_handoff.hitl.question import PATCH_FIELDS
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.services import signing
from airflow_handoff.server.services.answers import shown_question
from airflow_handoff.server.services.request import OpenRequest, is_managed

log = logging.getLogger(__name__)

#: The cookie that stores the last error message.
COOKIE = "handoff-refused"
#: Its lifetime in seconds, and its size in bytes.
MAX_AGE = 600
MAX_BYTES = 2000
_SALT = "airflow-handoff.refusal"


def fill(exchange: Exchange) -> BufferedResponse:
    """Extend a HITL detail response, or a list of them, for a browser."""
    request = exchange.request
    reply = exchange.reply
    from_a_page = shown_question.from_a_page(request.headers)
    content: Any = reply.json() if from_a_page or request.cookies else None
    details = content.get("hitl_details", [content]) if isinstance(content, dict) else []
    managed = _managed_requests([detail for detail in details if not detail.get("response_received")])
    if not managed:
        return reply
    is_one = details == [content]
    # If this setting is off, answers go directly to Airflow's endpoint, which ignores the markers.
    guarded = settings.switch("guard_airflow_api")
    if not from_a_page:
        path = shown_question.answer_path(request.scope) if guarded and is_one else ""
        cookie = shown_question.cookie(content, managed, path) if path else None
        header = () if cookie is None else ((b"set-cookie", cookie.encode("latin-1")),)
        return replace(reply, headers=(*reply.headers, *header))
    if settings.switch("ui_details"):
        for detail in details:
            _link_to_the_page(detail, managed, request.scope.get("root_path", ""))
        if is_one:
            _add_values_and_error(content, request)
        if guarded:
            for detail in details:
                _hide_patch_fields(detail, managed)
    if guarded:
        shown_question.add(details, managed)
    return reply.with_json(content)


def _add_values_and_error(detail: Any, request: Request) -> None:
    """Prefill the fields of a single request from its link, and show why the last answer was refused."""
    if not (task_key := shown_question.task_key_of(detail)):
        return
    if isinstance(detail.get("params"), dict):
        detail["params"] = prefilled(detail["params"], _query_of_the_page(request, task_key))
    if reason := _last_error(request):
        notice = f"> **Your last answer was not accepted.** {escaped(' '.join(reason.split()))}"
        detail["body"] = f"{notice}\n\n{detail.get('body') or ''}".rstrip()


def _link_to_the_page(detail: Any, managed: Mapping[Any, OpenRequest], root: str) -> None:
    """Link to the request page if there is a form, result or file, which it shows more clearly."""
    found = managed.get(shown_question.task_key_of(detail))
    if found and found.state and (found.state.result or found.state.files or found.state.question.form):
        query = request_query(*found.record.coordinates[:4], found.record.iteration)
        text = "Open the request page"
        if found.state.table and found.state.result:
            text = "Review and correct the rows" if found.state.result.is_correctable else "Review the rows"
        link = f"[{text}](<{root}/handoff/answer?{query}>)"
        detail["body"] = f"{link}\n\n{detail.get('body') or ''}".rstrip()


def _hide_patch_fields(detail: Any, managed: Mapping[Any, OpenRequest]) -> None:
    """Remove the JSON editors of a table, unless a link has filled them in. Omitting them keeps the patch."""
    request = managed.get(shown_question.task_key_of(detail))
    if request is None or request.state is None or request.state.table is None:
        return
    params = detail.get("params") or {}
    for name, field in request.state.question.form.items():
        if name in PATCH_FIELDS and name in params and params[name].get("value") == field.value:
            del params[name]


def _query_of_the_page(request: Request, task_key: TaskKey) -> str:
    """Return the query of the page that sent the request, if it is the page of the task at *task_key*."""
    task: tuple[str, ...] = ()
    with contextlib.suppress(ValueError):  # The Referer is not a valid URL.
        address = urlsplit(request.headers.get("referer", ""))
        match [unquote(part) for part in address.path.rpartition("/dags/")[2].split("/")]:
            case [dag_id, "runs", run_id, "tasks", task_id, "required_actions"]:
                task = dag_id, run_id, task_id, "-1"
            case [dag_id, "runs", run_id, "tasks", task_id, "mapped", index, "required_actions"]:
                task = dag_id, run_id, task_id, index
    return address.query if task == tuple(map(str, task_key[:4])) else ""


def _managed_requests(details: list[Any]) -> dict[Any, OpenRequest]:
    """Load the Handoff requests among *details*. They may have changed since Airflow read them."""
    task_keys = [task_key for task_key in map(shown_question.task_key_of, details) if task_key is not None]
    found = {}
    for record in records.read_requests(task_keys):
        with contextlib.suppress(HandoffError):  # Reported by the task and the answer service.
            if is_managed(record):
                found[record.coordinates] = OpenRequest.of(record)
    return found


# -- Error messages


def error_cookie(reason: str, path: str) -> str:
    """Return the ``Set-Cookie`` value that stores *reason* for *path*. An empty reason clears it."""
    signer = signing.serializer(_SALT) if reason else None
    value = ""
    age = 0
    if signer is not None:
        value = str(signer.dumps(reason.encode(errors="replace")[:MAX_BYTES].decode(errors="ignore")))
        age = MAX_AGE
    return f"{COOKIE}={value}; Path={path}; Max-Age={age}; HttpOnly; SameSite=Strict"


def _last_error(request: Request) -> str:
    """Return the error message in the cookie, or an empty string.

    The cookie is signed, because other applications on the same host can set cookies too.
    """
    value = request.cookies.get(COOKIE)
    signer = signing.serializer(_SALT) if value else None
    try:
        return str(signer.loads(value or "", max_age=MAX_AGE)) if signer else ""
    except itsdangerous.BadData:
        return ""


def record_answer_error(task_key: TaskKey, who: str, error: ApiError) -> None:
    """Write the error to the task's audit log. Blocks on the database."""
    details = entries.InvalidAnswer(channel="airflow", code=error.code, reason=error.detail)
    try:
        audit_log.append(details, task_key, who)
    except Exception:
        log.warning(
            "Could not write the audit log entry for an invalid answer to %s", task_key.task_id, exc_info=True
        )
