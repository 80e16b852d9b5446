"""The replacement for Airflow's answer endpoint."""

from __future__ import annotations

import functools
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import TYPE_CHECKING

from fastapi import Depends, Request, Response
from fastapi.responses import JSONResponse
from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import secrets
from airflow_handoff.server.api.rest import create_app
from airflow_handoff.server.caller import Client, User
from airflow_handoff.server.errors import ApiError, ProblemResponse
from airflow_handoff.server.exchanges import parse_json_object
from airflow_handoff.server.limits import RequestLimitsMiddleware
from airflow_handoff.server.middleware import airflow_ui
from airflow_handoff.server.services.answers import shown_question
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)

Payload = apiserver.get_answer_payload_model()
#: The scope key that marks a request whose answer was stored, together with its audit log entry.
_ACCEPTED_KEY = "airflow_handoff.accepted"


async def _receive_airflow_answer(
    dag_id: str,
    dag_run_id: str,
    task_id: str,
    map_index: int,
    payload: Payload,  # type: ignore[valid-type]
    request: Request,
    user: User,
    airflow: Client,
) -> Response:
    inputs = dict(payload.params_input)  # type: ignore[attr-defined]
    asked_at = getattr(payload, "request_created_at", None)
    expected = replace(_extract_question_marker(request), asked_at=asked_at)
    submission = Submission(user, tuple(payload.chosen_options), inputs, "airflow", expected)  # type: ignore[attr-defined]
    task_key = TaskKey(
        dag_id, dag_run_id, task_id, map_index, records.Region.from_mapping(request.query_params)
    )
    path = shown_question.get_answer_path(request.scope)
    try:
        accepted_answer = await AnswerService.from_settings().submit_answer(task_key, submission, airflow)
    except ApiError as error:
        if not shown_question.is_from_browser_page(request.headers):
            raise
        # The Airflow UI shows only the status code, so store the message until it reloads the request.
        await run_in_threadpool(airflow_ui.record_answer_error, task_key, str(user.get_name()), error, inputs)
        response: Response = ProblemResponse.from_error(error)
        response.headers.append("set-cookie", airflow_ui.build_error_cookie(error.detail, path))
        return response
    request.scope[_ACCEPTED_KEY] = True
    response = JSONResponse(accepted_answer.response)
    if airflow_ui.COOKIE in request.cookies:
        response.headers.append("set-cookie", airflow_ui.build_error_cookie("", path))
    return response


async def _audit_refusal(request: Request, user: User) -> AsyncIterator[None]:
    """Record an answer that is not accepted, as Airflow's endpoint records every authorized call."""
    body = await request.body()
    try:
        yield
    finally:
        if not request.scope.get(_ACCEPTED_KEY):
            await run_in_threadpool(_record_refusal, request, user, body)


def _record_refusal(request: Request, user: BaseUser, body: bytes) -> None:
    dag_id, run_id, task_id, index = request.path_params.values()
    content = parse_json_object(body)
    names = content.keys() & {"chosen_options", "params_input"}
    try:
        region = records.Region.from_mapping(request.query_params)
        record = records.read_request(dag_id, run_id, task_id, int(index), region)
        about = record or TaskKey(dag_id, run_id, task_id, int(index))
        values = secrets.redact_on_server({name: content[name] for name in names})
        if record and isinstance(content.get("params_input"), dict):
            mask_values = StoredRequest.from_record_ignoring_errors(record).build_masker()
            values["params_input"] = mask_values(content["params_input"])
        details = entries.AirflowAnswer(**values, map_index=int(index), refused=True)
        username = str(user.get_name())
        audit_log.append_entry(details, about, username, apiserver.get_display_name(user))
    except Exception:
        log.exception("Could not write the audit log entry for a refused answer to %s", task_id)


def _extract_question_marker(request: Request) -> ShownQuestion:
    """Return the client's marker for the question that it displayed."""
    if spaces := shown_question.extract_marker_spaces(request.path_params["map_index"]):
        return ShownQuestion(marker_spaces=spaces)
    marker = request.headers.get(shown_question.HEADER) or request.cookies.get(shown_question.COOKIE)
    if marker is None:
        return ShownQuestion()
    return shown_question.parse_marker(marker)


@functools.cache
def build_answer_app() -> ASGIApp:
    """Build the application that replaces Airflow's answer endpoint for Handoff tasks."""
    app = create_app(openapi_url=None)
    app.patch(
        "/api/v2/dags/{dag_id}/dagRuns/{dag_run_id}/taskInstances/{task_id}/{map_index}/hitlDetails",
        dependencies=[
            Depends(apiserver.build_access_dependency("PUT", "HITL_DETAIL")),
            Depends(_audit_refusal),
        ],
    )(_receive_airflow_answer)
    return RequestLimitsMiddleware(app)
