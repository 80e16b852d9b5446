"""The replacement for Airflow's answer endpoint."""

from __future__ import annotations

import functools
from typing import Any

from fastapi import Depends, Request, Response
from fastapi.responses import JSONResponse
from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff.server.api.rest import create_app
from airflow_handoff.server.caller import Client, User
from airflow_handoff.server.errors import ApiError, ProblemResponse
from airflow_handoff.server.limits import Limits
from airflow_handoff.server.middleware import airflow_ui
from airflow_handoff.server.services import shown_question
from airflow_handoff.server.services.answer import AnswerService
from airflow_handoff.server.services.request import TaskKey
from airflow_handoff.server.services.validation import Submission

Payload = apiserver.answer_payload_model()


async def _airflow_answer(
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
    expected = {**_what_was_read(request, inputs), "asked_at": getattr(payload, "request_created_at", None)}
    given = Submission(user, tuple(payload.chosen_options), inputs, "airflow", expected)  # type: ignore[attr-defined]
    task_key = TaskKey(dag_id, dag_run_id, task_id, map_index, records.Region.of(request.query_params))
    path = shown_question.answer_path(request.scope)
    try:
        accepted = await AnswerService.configured().answer(task_key, given, airflow)
    except ApiError as error:
        if not shown_question.from_a_page(request.headers):
            raise
        # The Airflow UI shows only the status code, so store the message until it reloads the request.
        await run_in_threadpool(airflow_ui.record_answer_error, task_key, str(user.get_name()), error)
        response: Response = ProblemResponse.of(error)
        response.headers.append("set-cookie", airflow_ui.error_cookie(error.detail, path))
        return response
    response = JSONResponse(accepted.response)
    if airflow_ui.COOKIE in request.cookies:
        response.headers.append("set-cookie", airflow_ui.error_cookie("", path))
    return response


def _what_was_read(request: Request, inputs: dict[str, Any]) -> dict[str, Any]:
    """Return the client's marker for the question that it displayed."""
    shown = inputs.pop(shown_question.FIELD, None)
    if blanks := shown_question.blanks_after(request.path_params["map_index"]):
        return {"blanks": blanks}
    if shown is None:
        headers, cookies = request.headers, request.cookies
        shown = headers.get(shown_question.HEADER) or cookies.get(shown_question.COOKIE)
    return {} if shown is None else shown_question.expectation(shown)


@functools.cache
def guarded_answer_route() -> ASGIApp:
    """Build the application that replaces Airflow's answer endpoint for Handoff tasks."""
    app = create_app(openapi_url=None)
    app.patch(
        "/api/v2/dags/{dag_id}/dagRuns/{dag_run_id}/taskInstances/{task_id}/{map_index}/hitlDetails",
        dependencies=[Depends(apiserver.access_dependency("PUT", "HITL_DETAIL"))],
    )(_airflow_answer)
    return Limits(app)
