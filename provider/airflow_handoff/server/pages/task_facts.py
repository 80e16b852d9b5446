"""Describe the run and the task of a request. These functions may block on the database."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._store import requesters
from airflow_handoff.hitl.presentation.status import Ending
from airflow_handoff.hitl.presentation.text import describe_requester
from airflow_handoff.server.services.audit.outcomes import Outcome
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.request import RequestStatus, StoredRequest


def read_requester_name(request: StoredRequest) -> str:
    """Name the user or event that triggered the request's Dag run."""
    return read_requester_names([request])[0]


def read_requester_names(requests: Sequence[StoredRequest]) -> list[str]:
    """Like :func:`read_requester_name`, with one query. Usernames replace Airflow's display names."""
    records = [request.record for request in requests]
    accounts = {}
    if any(record.started_by for record in records):
        accounts = requesters.read_requesters(records)
    names = []
    for record in records:
        username = accounts.get(record.ti_id, {}).get("username", record.started_by)
        names.append(describe_requester(username, record.run_type))
    return names


def describe_task_result(request: StoredRequest, outcome: Outcome | None, ending: Ending | None) -> str:
    """Describe what the task did after the answer, unless that is unknown or its status says as much."""
    record = request.record
    has_failed = record.state in ("failed", "up_for_retry")
    if request.status is RequestStatus.NOT_ASKED and not has_failed:
        # If there are kwargs, another provider's task is resuming with its answer.
        if record.row and record.next_kwargs is None:
            return "it was restarted later"
        return ""
    if outcome is not None:
        return "processing failed afterwards" if has_failed and not outcome.get("code") else ""
    if has_failed and not (record.row and record.row.responded_at):
        return "processing failed"
    if not has_failed or (ending and ending.outcome == "withdrawn"):
        return ""
    if record.task_id in approval_keys.read_approval_keys(record.dag_id, record.dag_version_id):
        return "processing failed before the answer took effect"
    return ""
