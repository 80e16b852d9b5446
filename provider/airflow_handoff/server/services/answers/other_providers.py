"""Pass answers to other providers' requests to Airflow's own endpoint, in the form that they expect."""

from __future__ import annotations

import json
import logging
from datetime import datetime
from typing import Any

from pydantic import AwareDatetime, TypeAdapter
from starlette.concurrency import run_in_threadpool

from airflow_handoff._store import answers, audit_log
from airflow_handoff.compat.versions import HAS_ASYNC_AUDIT, HAS_REPLACED_QUESTIONS
from airflow_handoff.server.client import AirflowClient, build_task_instance_path
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.exchanges import BufferedResponse
from airflow_handoff.server.services.answers.validation import Submission, complete_row_values
from airflow_handoff.server.services.audit import recording
from airflow_handoff.server.services.request import StoredRequest

log = logging.getLogger(__name__)
_TIME_ADAPTER: TypeAdapter[datetime | None] = TypeAdapter(AwareDatetime | None)


async def forward_answer(
    request: StoredRequest, submission: Submission, airflow: AirflowClient
) -> dict[str, Any]:
    """Send a validated answer and return Airflow's response. The comment goes to the audit log only.

    :raises ApiError: If Airflow does not accept it.
    """
    record = request.record
    body = {**submission.values, "params_input": complete_row_values(request, submission)}
    if HAS_REPLACED_QUESTIONS and record.row is not None:
        body["request_created_at"] = record.row.created_at.isoformat()
    reply = await airflow.call_api(
        *build_task_instance_path(record.task_key),
        "hitlDetails",
        query=record.region.query if record.region else {},
        patch=body,
        in_second_loop=answers.is_sqlite() and not HAS_ASYNC_AUDIT,
    )
    if reply.status != 200:
        raise _convert_error_response(reply)
    response: dict[str, Any] = reply.parse_json()
    try:
        details = await run_in_threadpool(recording.build_answer_details, request, submission, None)
        details.responded_at = _TIME_ADAPTER.validate_python(response.get("responded_at"))
        await run_in_threadpool(audit_log.append_entry, details, record, str(submission.user.get_name()))
    except Exception:
        log.exception("Could not write the audit log entry for the answer to %s", record.task_id)
    return response


def _convert_error_response(reply: BufferedResponse) -> ApiError:
    if reply.status >= 500:
        return ApiError(502, "Airflow could not store the answer. Check the API server log.")
    if reply.status == 401:
        return ApiError(
            401,
            "Your login has expired, and the answer was not saved. Log in and answer again.",
            code="expired",
        )
    body = reply.parse_json()
    detail = body.get("detail") if isinstance(body, dict) else None
    if not isinstance(detail, str):
        detail = json.dumps(detail)
    return ApiError(reply.status, detail)
