"""Sans-I/O API operations, shared by the synchronous and asynchronous clients.

Each operation is a generator. It yields a :class:`Call` and receives an :class:`HttpResponse` or a
connection error, or yields a :class:`Pause` and receives ``None``.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar
from urllib.parse import quote

from airflow_handoff.client.errors import (
    AnswerRejected,
    ClientError,
    InvalidUse,
    NotAllowed,
    NotAuthenticated,
    NotOpen,
    NotSettled,
    RequestNotFound,
    RunFailed,
    RunInterrupted,
    ServerUnreachable,
    WaitTimedOut,
)
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.client.request import Request
from airflow_handoff.hitl import FINAL_KEY

T = TypeVar("T")

#: Airflow's maximum page size.
PAGE_SIZE = 100
#: The header that identifies the attempt and digest that the respondent saw.
SEEN_HEADER = "Handoff-Seen"
#: The login endpoint.
LOGIN_PATH = "/auth/token"
#: The options of an approval.
APPROVE = "Approve"
REJECT = "Reject"
#: Seconds for which to retry an answer while its task is not ready. Each earlier vote takes one task start.
RETRY_TIMEOUT_SECONDS = 300.0
NO_ENDPOINTS_MESSAGE = (
    "The server has no /handoff endpoints. Install Handoff in the API server's environment."
)
_NON_PYTHON_OPERATORS = ("@task.stub", "@task.runtime", "ExternalRuntimeOperator")
_URL_HINT = "Check that the URL points to the API server and includes any path prefix."
_VERSION_HINT = "Check that the URL points to the API server and that its Handoff version is up to date."


@dataclass(frozen=True)
class Call:
    """An HTTP request, relative to the server's base URL."""

    method: str
    path: str
    params: Mapping[str, Any] = field(default_factory=dict)
    json: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)
    #: A raw body that replaces *json*, for signed requests and files.
    content: bytes | None = None


@dataclass(frozen=True)
class Pause:
    """A delay before the next call.

    :param reason: A message for a user who is waiting.
    """

    seconds: float
    reason: str = field(default="", compare=False)


@dataclass(frozen=True)
class HttpResponse:
    """An HTTP response.

    :param body: The decoded JSON, or the text if it is not JSON.
    """

    status: int
    body: Any
    retry_after: float | None = None
    location: str | None = None


Operation = Generator["Call | Pause", "HttpResponse | ServerUnreachable | None", T]


def send_call(call: Call) -> Operation[dict[str, Any]]:
    """Make one call and return its body, a JSON object.

    :raises ClientError: A subclass that corresponds to the HTTP status.
    """
    reply = yield call
    if isinstance(reply, ServerUnreachable):
        raise reply
    if reply is None:  # pragma: no cover - a driver that breaks the protocol
        raise TypeError("the driver sent no reply")
    if 200 <= reply.status < 300 and isinstance(reply.body, dict):
        return reply.body
    # For an unknown path, Airflow serves its UI (GET) or returns 405 (other methods).
    if reply.status in (200, 405) and call.path.startswith("/handoff/"):
        raise RequestNotFound(NO_ENDPOINTS_MESSAGE, status=reply.status)
    if 300 <= reply.status < 400:
        raise ServerUnreachable(
            f"{call.path} redirects to {reply.location or 'another URL'}. {_URL_HINT} "
            f"Also check that the token is an Airflow API token. {_LOGIN_PROXY_HINT}",
            status=reply.status,
        )
    if 200 <= reply.status < 300 or reply.status == 405:
        raise ServerUnreachable(f"Unexpected response from {call.path}. {_URL_HINT}", status=reply.status)
    raise build_client_error(reply, call)


def build_client_error(reply: HttpResponse, call: Call) -> ClientError:
    """Convert an error response to an exception."""
    detail = _extract_error_detail(reply.body) or f"{call.method} {call.path} returned HTTP {reply.status}"
    if reply.status in (425, 429):
        retry_after = 1.0 if reply.retry_after is None else reply.retry_after
        return NotSettled(detail, retry_after=retry_after, status=reply.status, body=reply.body)
    if reply.status == 409 and isinstance(reply.body, Mapping):
        if "rerun" in reply.body:
            detail = f"{detail} (on the command line: --rerun TASK)"
        for name, option in _OPTION_BY_AMBIGUOUS_FIELD.items():
            if name in reply.body:
                return InvalidUse(f"{detail} (on the command line: {option})", status=409, body=reply.body)
    if reply.status in (400, 422) and (call.method == "GET" or _is_url_error(reply.body)):
        return InvalidUse(detail, status=reply.status, body=reply.body)
    classes_by_status: dict[int, type[ClientError]] = {
        400: AnswerRejected,
        401: NotAuthenticated,
        403: NotAllowed,
        404: RequestNotFound,
        409: NotOpen,
        413: AnswerRejected,
        415: AnswerRejected,
        422: AnswerRejected,
    }
    error_class = classes_by_status.get(reply.status, ServerUnreachable)
    detail = _append_hint(detail, error_class, reply, call)
    return error_class(detail, status=reply.status, body=reply.body, retry_after=reply.retry_after)


def _append_hint(detail: str, error_class: type[ClientError], reply: HttpResponse, call: Call) -> str:
    """Add the likely cause of an error, if the server does not say it."""
    # Airflow and Handoff answer with JSON, and proxies with HTML or text.
    if reply.status in _PROXY_HINTS and not isinstance(reply.body, Mapping):
        return f"{call.method} {call.path} returned HTTP {reply.status}. {_PROXY_HINTS[reply.status]}"
    # Airflow returns 403 for a malformed token.
    if (error_class is NotAuthenticated and call.path != LOGIN_PATH) or detail == "Invalid JWT token":
        return f"{detail} (The token is missing, invalid or expired. Run `handoff login`.)"
    is_denied = error_class is NotAllowed and call.path != LOGIN_PATH
    if is_denied and (call.method == "GET" or detail == "Forbidden"):
        # Keycloak reports an expired session in the same way as a missing permission.
        return f"{detail} (If your session has expired, run `handoff login`.)"
    return detail


_LOGIN_PROXY_HINT = (
    "If a login proxy is in front of Airflow, use a token that it accepts (`handoff login --token-command`), "
    "or exempt /api/v2/ and /handoff/v1/ from its login."
)
_PROXY_HINTS = {
    401: _LOGIN_PROXY_HINT,
    413: "A proxy probably limits the size of requests. For nginx, raise client_max_body_size.",
}
#: Fields that mark a 409 response as ambiguous, and the CLI option that resolves each ambiguity.
_OPTION_BY_AMBIGUOUS_FIELD = {
    "dags": "--dag-id",
    "map_indexes": "--map-index",
    "task_ids": "the task id as KEY",
}


def _is_url_error(body: object) -> bool:
    """Return whether all validation errors concern the path or query, not the body."""
    if not isinstance(body, Mapping) or not isinstance(body.get("detail"), list):
        return False
    locations = [error.get("loc") or [None] for error in body["detail"] if isinstance(error, Mapping)]
    return bool(locations) and all(location[0] in ("query", "path") for location in locations)


def require_field(body: Mapping[str, Any], name: str, expected_type: type) -> Any:
    """Return a field of a response.

    :raises ServerUnreachable: If the field is missing or has the wrong type.
    """
    value = body.get(name)
    if not isinstance(value, expected_type):
        raise ServerUnreachable(f"The response has no {name} field. {_VERSION_HINT}")
    return value


def _parse_request(detail: Any) -> Request:
    try:
        return Request.from_detail(detail)
    except (KeyError, TypeError, AttributeError) as error:
        raise ServerUnreachable(
            f"Cannot parse a request in the response ({type(error).__name__}: {error}). {_VERSION_HINT}"
        ) from None


def _extract_error_detail(body: object) -> str:
    if not isinstance(body, Mapping):
        return ""
    detail = body.get("detail") or ""
    if isinstance(detail, Mapping):
        reasons = detail.get("reasons")
        if reasons:
            return "; ".join(map(str, reasons))
        detail = detail.get("message", detail)
    if isinstance(detail, list):
        return "; ".join(_describe_validation_error(error) for error in detail)
    return str(detail)


def _describe_validation_error(error: object) -> str:
    if not isinstance(error, Mapping):
        return str(error)
    location = ".".join(map(str, error.get("loc", ())))
    return f"{location}: {error.get('msg')}"


def list_requests(
    filters: Mapping[str, Any] | None = None, *, dag_id: str = "~", run_id: str = "~"
) -> Operation[list[Request]]:
    """List all matching requests, using Airflow's endpoint if the plugin is not loaded.

    :param filters: Airflow's query parameters. ``None`` values are omitted.
    """
    scope = {name: value for name, value in (("dag_id", dag_id), ("run_id", run_id)) if value != "~"}
    try:
        return (yield from _fetch_all_pages("/handoff/v1/requests", {**(filters or {}), **scope}))
    except RequestNotFound:
        path = f"/api/v2/dags/{quote(dag_id, safe='~')}/dagRuns/{quote(run_id, safe='~')}/hitlDetails"
        return (yield from _fetch_all_pages(path, filters or {}))


def _fetch_all_pages(path: str, filters: Mapping[str, Any]) -> Operation[list[Request]]:
    params = {name: value for name, value in filters.items() if value is not None}
    requests_by_key: dict[tuple[str, str, RequestRef], Request] = {}
    offset = 0
    previous_total = 0
    while True:
        page = yield from send_call(
            Call("GET", path, {"order_by": "created_at", **params, "limit": PAGE_SIZE, "offset": offset})
        )
        details: list[Any] = require_field(page, "hitl_details", list)
        for request in map(_parse_request, details):
            requests_by_key.setdefault((*request.identity, request.ref), request)
        total: int = require_field(page, "total_entries", int)
        # Requests answered since the previous page shift the rest forward, so step back by that number.
        removed_count = max(0, previous_total - total)
        previous_total = total
        if removed_count:
            offset = max(0, offset - removed_count)
            continue
        offset += len(details)
        if not details or offset >= total:
            return list(requests_by_key.values())


def list_pending_requests(
    filters: Mapping[str, Any] | None = None,
    *,
    dag_id: str = "~",
    run_id: str = "~",
    user: str | None = None,
) -> Operation[list[Request]]:
    """List pending requests, oldest first.

    :param user: Include only requests that are unassigned or assigned to this user ID or name.
    """
    requests = None
    if set(filters or ()) <= {"task_id"}:  # Only Airflow's slower endpoint has the other filters.
        with contextlib.suppress(RequestNotFound):
            requests = yield from _fetch_pending_pages(
                {**(filters or {}), "dag_id": dag_id, "run_id": run_id}
            )
    if requests is None:
        unanswered_filters = {"response_received": "false", **(filters or {})}
        requests = yield from list_requests(unanswered_filters, dag_id=dag_id, run_id=run_id)
    requests = [request for request in requests if request.waiting]
    if user is not None:
        requests = [request for request in requests if request.open_to(user)]
    return requests


def fetch_oldest_requests(
    filters: Mapping[str, Any], limit: int
) -> Operation[tuple[list[Request], str | None]]:
    """Return one page of pending requests, oldest first, and the cursor of the next.

    :raises RequestNotFound: If the plugin is missing or too old.
    """
    params = {name: value for name, value in filters.items() if value not in (None, "", "~")}
    page = yield from send_call(Call("GET", "/handoff/v1/inbox", {**params, "limit": limit}))
    requests = [_parse_request(detail) for detail in require_field(page, "hitl_details", list)]
    return requests, page.get("next_cursor")


def _fetch_pending_pages(filters: Mapping[str, Any]) -> Operation[list[Request]]:
    params = {name: value for name, value in filters.items() if value not in (None, "~")}
    requests: list[Request] = []
    while True:
        page = yield from send_call(Call("GET", "/handoff/v1/pending", {**params, "limit": 1000}))
        requests += map(_parse_request, require_field(page, "hitl_details", list))
        if not page.get("next_cursor"):
            return sorted(requests, key=lambda request: request.asked_at.rstrip("Z"))
        params["cursor"] = page["next_cursor"]


def fetch_request(
    ref: RequestRef, try_number: int | None = None, *, with_history: bool = False
) -> Operation[Request]:
    """Read one request.

    :param try_number: An earlier attempt to read (Airflow 3.2 and later).
    :param with_history: Whether to ask the plugin for its timeline, and the earlier answers of its run.
    """
    params: dict[str, Any] = {"map_index": ref.map_index, **ref.instance}
    if with_history:
        params.update(earlier="true", timeline="true")
    if try_number is not None:
        params["try"] = try_number
    try:
        detail = yield from send_call(Call("GET", build_request_path(ref), params))
    except RequestNotFound as error:
        # Airflow's endpoint identifies iterations only by region.
        if _is_not_asked(error) or ref.iteration is not None:
            raise
        # Either the plugin or the request is missing. Airflow's endpoint distinguishes the two.
        path = ref.path
        if try_number is not None:
            path += f"/tries/{try_number}"
        detail = yield from send_call(Call("GET", path))
    return _parse_request(detail)


def _is_not_asked(error: RequestNotFound) -> bool:
    """Return whether the plugin has found the task, which has no request."""
    return isinstance(error.body, Mapping) and "task_state" in error.body


def build_request_path(ref: RequestRef) -> str:
    """Return the path of a request in Handoff's API."""
    return f"{build_run_path(ref.run_id, ref.dag_id)}/requests/{quote(ref.task_id, safe='')}"


def ask_again(ref: RequestRef, rerun: Iterable[str], *, dry_run: bool) -> Operation[dict[str, Any]]:
    """Reopen an approval that was not approved."""
    body = {"dry_run": dry_run, "rerun": [rerun] if isinstance(rerun, str) else list(rerun)}
    return send_call(Call("POST", f"{build_request_path(ref)}/ask-again", ref.instance, body))


def list_files(ref: RequestRef, try_number: int | None = None) -> Operation[list[dict[str, Any]]]:
    """List the ``name``, ``size`` and ``sha256`` of a request's files."""
    params = dict(ref.instance)
    if try_number is not None:
        params["try"] = try_number
    body = yield from send_call(Call("GET", f"{build_request_path(ref)}/files", params))
    return list(require_field(body, "files", list))


def download_file(ref: RequestRef, sha256: str) -> Operation[bytes]:
    """Download a file of a request."""
    path = f"{build_request_path(ref)}/files/{quote(sha256, safe='')}"
    body = yield from send_call(Call("GET", path, ref.instance))
    return bytes(require_field(body, "content", bytes))


def answer_request(
    ref: RequestRef,
    options: str | list[str],
    params_input: Mapping[str, Any] | None = None,
    comment: str | None = None,
    *,
    final: bool = False,
    try_number: int | None = None,
    digest: str | None = None,
) -> Operation[dict[str, Any]]:
    """Answer a request through Airflow's endpoint.

    The request is read first, so the server can detect if the question changes before the answer is stored.

    :param comment: Sent as the form field ``comment``.
    :param final: Whether a rejection ends the review instead of starting another round.
    :param try_number: The expected attempt.
    :param digest: The expected question digest. Requires the plugin.
    :raises NotOpen: If the request is closed or does not match *try_number* or *digest*.
    """
    form = dict(params_input or {})
    if comment is not None:
        form["comment"] = comment
    request = yield from _fetch_expected_request(ref, try_number, digest)
    if final:
        if request is not None and request.waiting and request.handoff is None:
            # Airflow would pass the flag to the task, which could fail because of it.
            raise InvalidUse(
                f'"final" is not available, because {ref} is not a Handoff request, or the API server does '
                "not have the plugin."
            )
        form[FINAL_KEY] = True
    headers = {}
    if request is not None and request.ti_id:
        headers[SEEN_HEADER] = f"{request.ti_id}:{request.digest or ''}"
    chosen_options = [options] if isinstance(options, str) else list(options)
    payload = {"chosen_options": chosen_options, "params_input": form}
    call = Call("PATCH", ref.path, request.region if request else {}, json=payload, headers=headers)
    if request is not None and form and request.form and form.keys() != request.form.keys():
        return (yield from _send_partial_answer(call, request))
    return (yield from _send_with_retries(call))


def _send_partial_answer(call: Call, request: Request) -> Operation[dict[str, Any]]:
    """Send an answer whose fields differ from the form's, and complete it if the server requires that."""
    if request.handoff is None:
        call = _complete_answer(call, request)
    try:
        return (yield from _send_with_retries(call))
    except AnswerRejected as error:
        # Handoff gives reasons. Without its guard, Airflow 3.4.1 refuses a form with only some of its fields.
        is_refused_by_airflow = isinstance(error.body, Mapping) and error.body == {"detail": error.detail}
        if request.handoff is None or not is_refused_by_airflow:
            raise
        return (yield from _send_with_retries(_complete_answer(call, request)))


def _complete_answer(call: Call, request: Request) -> Call:
    """Return a call that names exactly the fields of the form, as Airflow and the standard operators require.

    :raises AnswerRejected: If the answer has an unknown field, for which the task would fail.
    """
    defaults = {
        name: field.get("value") if isinstance(field, Mapping) else field
        for name, field in request.form.items()
    }
    values = defaults | call.json["params_input"]
    unknown_names = sorted(values.keys() - request.form.keys())
    has_plugin = request.mine is not None
    if has_plugin and request.operator not in _NON_PYTHON_OPERATORS:  # A program accepts any field.
        if unknown_names == ["comment"]:  # Handoff's endpoint keeps it in the audit log.
            comment = values.pop("comment")
            payload = {"options": call.json["chosen_options"], "data": values, "comment": comment}
            ref = request.ref
            path = f"{build_run_path(ref.run_id, ref.dag_id)}/answer/{quote(ref.task_id, safe='')}"
            markers = {"try_number": request.try_number, "digest": request.digest}
            return Call("POST", path, ref.instance, payload | markers)
        if unknown_names:
            raise AnswerRejected(
                f"The form has no field {', '.join(unknown_names)}. Its fields are {', '.join(request.form)}."
            )
    return replace(call, json={**call.json, "params_input": values})


def _fetch_expected_request(
    ref: RequestRef, try_number: int | None, digest: str | None
) -> Operation[Request | None]:
    """Return the current request, or ``None`` if submitting the answer gives a more specific error."""
    try:
        request = yield from fetch_request(ref)
    except RequestNotFound as error:
        if try_number is not None or digest is not None or _is_not_asked(error):
            raise
        return None
    if digest is not None and request.digest is None:
        raise NotOpen(
            "This task has no pending Handoff request. Omit the digest to answer another provider's request."
        )
    if try_number not in (None, request.try_number) or digest not in (None, request.digest):
        raise NotOpen(
            f"The question has changed (try {request.try_number}, digest {request.digest or 'unknown'}). "
            f"Review it with `handoff show {ref}` and answer again."
        )
    return request


def decide_by_ref(
    ref: RequestRef,
    approved: bool,
    *,
    data: Mapping[str, Any] | None = None,
    comment: str | None = None,
    final: bool = False,
    try_number: int | None = None,
    digest: str | None = None,
) -> Operation[dict[str, Any]]:
    """Approve or reject a request, using Airflow's endpoint if it has no approval key.

    :raises InvalidUse: If the request is not an approval.
    """
    request = yield from fetch_request(ref)
    option = APPROVE if approved else REJECT
    if set(request.options) != {APPROVE, REJECT}:
        raise InvalidUse(
            f"{ref} is not an approval. Use `handoff answer {ref} OPTION` with "
            f"one of {', '.join(request.options)}."
        )
    expected_question: dict[str, Any] = {"try_number": try_number, "digest": digest}
    key = (request.handoff or {}).get("approval_key")
    if not isinstance(key, str):
        return (yield from answer_request(ref, [option], data, comment, final=final, **expected_question))
    task_selector: dict[str, Any] = {"dag_id": ref.dag_id, **ref.instance}
    return (
        yield from decide_by_key(
            ref.run_id,
            key,
            approved,
            data=data,
            comment=comment,
            final=final,
            **task_selector,
            **expected_question,
        )
    )


def find_request_by_key(
    run_id: str,
    approval_key: str,
    *,
    dag_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
) -> Operation[Request | None]:
    """Return a pending request, or ``None`` if it is not found."""
    try:
        requests = yield from list_requests(
            {"response_received": "false"}, dag_id=dag_id or "~", run_id=run_id
        )
    except RequestNotFound:
        return None
    for request in reversed(requests):  # the latest iteration of a loop comes last
        ref = request.ref
        key = (request.handoff or {}).get("approval_key")
        is_selected_instance = map_index in (None, ref.map_index) and iteration in (None, ref.iteration)
        if approval_key in (ref.task_id, key) and is_selected_instance:
            return request
    return None


def decide_by_key(
    run_id: str,
    approval_key: str,
    approved: bool,
    *,
    data: Mapping[str, Any] | None = None,
    comment: str | None = None,
    final: bool = False,
    dag_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    try_number: int | None = None,
    digest: str | None = None,
    retry_timeout: float = RETRY_TIMEOUT_SECONDS,
    clock: Callable[[], float] = time.monotonic,
) -> Operation[dict[str, Any]]:
    """Approve or reject a request by its approval key.

    :param iteration: The loop iteration. Defaults to the latest.
    :param try_number: The expected attempt.
    :param digest: The expected question digest.
    :raises RequestNotFound: If the request does not exist or the plugin is not loaded.
    """
    payload: dict[str, Any] = {"approved": approved, "data": dict(data or {})}
    if comment is not None:
        payload["comment"] = comment
    if final:
        payload["final"] = True
    expected_question = {"try_number": try_number, "digest": digest}
    payload.update({name: value for name, value in expected_question.items() if value is not None})
    path = f"{build_run_path(run_id, dag_id)}/approve/{quote(approval_key, safe='')}"
    instance = {"map_index": map_index, "iteration": iteration}
    params = {name: value for name, value in instance.items() if value is not None}
    return (yield from _send_with_retries(Call("POST", path, params, payload), retry_timeout, clock))


def _send_with_retries(
    call: Call, retry_timeout: float = RETRY_TIMEOUT_SECONDS, clock: Callable[[], float] = time.monotonic
) -> Operation[dict[str, Any]]:
    """Send an answer, retrying while the server reports that the task is not ready."""
    deadline = clock() + retry_timeout
    while True:
        try:
            return (yield from send_call(call))
        except NotSettled as error:
            if clock() + error.retry_after > deadline:
                raise
            if call.method == "POST" and isinstance(error.body, Mapping) and "digest" in error.body:
                # Another vote may correct the values before the retry.
                seen_question = {name: error.body.get(name) for name in ("digest", "try_number")}
                call = replace(call, json={**seen_question, **call.json})
            yield Pause(error.retry_after, "The task is not ready, so the answer is not saved yet. Retrying.")


def send_callback(
    run_id: str,
    callback_key: str,
    *,
    payload: Any = None,
    status: str = "success",
    message: str | None = None,
    dag_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    idempotency_key: str | None = None,
    secret: str | None = None,
) -> Operation[dict[str, Any]]:
    """Send a callback to a waiting task and return the server's response.

    :param payload: Any JSON value. On success, it becomes the task's return value.
    :param status: ``success``, ``fatal`` or ``progress``.
    :param dag_id: Required if several Dags have this run ID.
    :param iteration: The loop iteration, which must match *secret*. Defaults to the latest.
    :param idempotency_key: Repeating a key with the same body returns the original response.
    :param secret: The task's signing secret. If omitted, the client's token is used.
    """
    body = {"status": status, "payload": payload}
    if message:
        body["message"] = message
    encoded_body = json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    if idempotency_key:
        headers["Idempotency-Key"] = idempotency_key
    if secret:
        from airflow_handoff.hitl.delivery.callback import sign_body

        headers["Handoff-Signature"] = sign_body(
            secret, encoded_body, int(time.time()), idempotency_key or ""
        )
    params = {}
    if map_index is not None and map_index >= 0:
        params["map_index"] = map_index
    if iteration is not None:
        params["iteration"] = iteration
    path = f"{build_run_path(run_id, dag_id or None)}/callbacks/{quote(callback_key, safe='')}"
    return (yield from send_call(Call("POST", path, params=params, content=encoded_body, headers=headers)))


def trigger_run(
    dag_id: str, conf: Mapping[str, Any] | None = None, run_id: str | None = None
) -> Operation[str]:
    """Trigger a Dag run and return its ID."""
    payload: dict[str, Any] = {"conf": dict(conf or {}), "logical_date": None}
    if run_id is not None:
        payload["dag_run_id"] = run_id
    body = yield from send_call(Call("POST", f"/api/v2/dags/{quote(dag_id, safe='')}/dagRuns", json=payload))
    return str(require_field(body, "dag_run_id", str))


def build_run_path(run_id: str, dag_id: str | None = None) -> str:
    """Return the path of a Dag run in Handoff's API."""
    prefix = "/handoff/v1"
    if dag_id is not None:
        prefix += f"/dags/{quote(dag_id, safe='')}"
    return f"{prefix}/runs/{quote(run_id, safe='')}"


def fetch_run_status(run_id: str, dag_id: str | None = None) -> Operation[dict[str, Any]]:
    """Return the status of a Dag run."""
    return send_call(Call("GET", build_run_path(run_id, dag_id)))


def wait_for_run(
    run_id: str,
    dag_id: str | None = None,
    *,
    timeout: float | None = None,
    every: float = 1.0,
    clock: Callable[[], float] = time.monotonic,
) -> Operation[dict[str, Any]]:
    """Poll a Dag run until it completes; see :meth:`HandoffClient.wait`.

    Connection errors are retried only after the first response, so that a wrong URL fails immediately.
    """
    deadline = None if timeout is None else clock() + timeout
    has_responded = False
    while True:
        try:
            status = yield from fetch_run_status(run_id, dag_id)
        except (ServerUnreachable, NotSettled) as error:
            pause = max(every, error.retry_after or 0)
            lost_connection = has_responded and error.status is None
            if not lost_connection and error.status not in (425, 429, 502, 503, 504):
                raise
            if deadline is not None and clock() + pause > deadline:
                raise
            yield Pause(pause)
            continue
        has_responded = True
        state = require_field(status, "status", str)
        if state == "Completed":
            return status
        _raise_if_run_stopped(run_id, state, status)
        if deadline is not None and clock() + every > deadline:
            raise WaitTimedOut(f"Run {run_id} is still {state} after {timeout:g} seconds.", body=status)
        yield Pause(every)


def _raise_if_run_stopped(run_id: str, state: str, status: dict[str, Any]) -> None:
    """Raise an error if the run has failed or is waiting for an answer."""
    if state == "Failed":
        raise RunFailed(run_id, (status.get("error") or {}).get("code"), status)
    if state == "Interrupted":
        interrupts = require_field(status, "interrupts", list)
        first_interrupt: Mapping[str, Any] = {}
        if interrupts and isinstance(interrupts[0], Mapping):
            first_interrupt = interrupts[0]
        raise RunInterrupted(run_id, require_field(first_interrupt, "approval_key", str), interrupts)


def fetch_token(username: str, password: str) -> Operation[str]:
    """Exchange a username and password for an Airflow API token."""
    body = yield from send_call(Call("POST", LOGIN_PATH, json={"username": username, "password": password}))
    token = body.get("access_token")
    if not token:
        raise InvalidUse(
            "/auth/token returned no access_token. Log in with --token-stdin or --token-command instead."
        )
    return str(token)
