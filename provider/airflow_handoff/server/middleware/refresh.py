"""Update the stored question whenever a Handoff task upserts its HITL row.

Up to Airflow 3.3, the row keeps the first question, so users would see an outdated one after a clear, retry
or revision. Airflow has already authorized the upsert with the task's token.
"""

from __future__ import annotations

import json
import logging
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, records
from airflow_handoff.compat import settings
from airflow_handoff.compat.versions import HAS_REPLACED_QUESTIONS
from airflow_handoff.hitl.question import RESUMES_KEY, Respondent
from airflow_handoff.hitl.question_parts import CHECKS_STARTS_KEY
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.services.audit import reading, recording
from airflow_handoff.server.services.obstacles import check_assignees
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff
from airflow_handoff.server.services.users.availability import Availability
from airflow_handoff.server.services.users.respondents import describe_unknown_user, find_unknown_users

log = logging.getLogger(__name__)


def refresh_request(exchange: Exchange) -> BufferedResponse:
    """Write the current question to the row and the response, and report unknown assignees."""
    # Airflow has checked the path's task instance against the task's token.
    ti_id = exchange.request.scope["path"].rpartition("/")[2]
    question = json.loads(exchange.request_body)
    if (record := records.read_attempt(ti_id)) is None or not is_handled_by_handoff(record):
        return exchange.response
    content = exchange.response.parse_json()
    if not HAS_REPLACED_QUESTIONS:
        written_fields = answers.refresh_question(ti_id, question, exchange.received_at)
        content = {name: written_fields.get(name, value) for name, value in content.items()}
    if isinstance(content.get("params"), dict):
        content["params"] = {**content["params"], **_build_flags()}
    try:
        if not HAS_REPLACED_QUESTIONS:
            record = records.read_attempt(ti_id)  # Its row has just been updated.
        if record is not None:
            recording.record_request(record)
            _record_unknown_assignees(record, question)
    except Exception:
        log.exception("Could not record the request of task instance %s", ti_id)
    return exchange.response.copy_with_json(content)


def _build_flags() -> dict[str, Any]:
    """Return the params that describe this server to the task. They are not stored in the row."""
    flags = {CHECKS_STARTS_KEY: {"value": settings.get_boolean("start_check")}}
    may_be_deferred = not HAS_REPLACED_QUESTIONS
    if may_be_deferred and answers.can_resume_deferred_tasks() and settings.get_boolean("guard_airflow_api"):
        flags[RESUMES_KEY] = {"value": True}
    return flags


def _record_unknown_assignees(record: records.RequestRecord, upsert: dict[str, Any]) -> None:
    """Write an audit log entry for assignees that match no user, or if none of them may answer.

    Airflow checks assignees only when a user answers, so a typo would otherwise go unnoticed until then.
    """
    unknown_assignees = find_unknown_users(map(Respondent.from_value, upsert.get("assigned_users") or ()))
    if unknown_assignees:
        detail = " ".join(map(describe_unknown_user, unknown_assignees))
    elif obstacle := check_assignees(StoredRequest(record, state=None), Availability()):
        detail = obstacle.detail
    else:
        return
    earlier_entries = reading.read_entries_by_kind(record.task_key, entries.UnknownAssignee, limit=1000)
    reported_details = {
        entry.details.detail for entry in earlier_entries if entry.details.ti_id == record.ti_id
    }
    if detail in reported_details:
        return
    log.warning("%s of %s, run %s: %s", record.task_id, record.dag_id, record.run_id, detail)
    audit_log.append_entry(entries.UnknownAssignee(detail=detail), record, "handoff")
