"""Find the same approval in other Dag runs. These functions block on the database.

Two approvals are the same if they have the same task, map index and rendered approval key.
"""

from __future__ import annotations

import threading
from datetime import UTC, datetime
from typing import NamedTuple

from airflow_handoff._store import other_runs
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord
from airflow_handoff.hitl.question import APPROVED_OUTCOMES
from airflow_handoff.hitl.state import NOTIFY_KEY
from airflow_handoff.server.services.answers.answer import AnswerService, resume_without_answer
from airflow_handoff.server.services.audit.outcomes import Outcome, read_outcomes
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

#: The number of other runs that are examined.
MAX_RUNS = 200


class NewerRequest(NamedTuple):
    """An approved or unfinished request in a newer run.

    :param is_answered: Whether it has a deciding answer, which its task has yet to process.
    """

    record: RequestRecord
    approved: bool
    is_answered: bool = False


def find_request_to_warn_about(request: StoredRequest) -> NewerRequest | None:
    """Return the newer request to warn about. Without ``supersede``, it must have the same subject."""
    if (state := request.state) is None or state.kind != "approval":
        return None
    if state.policy is not None and state.policy.supersede:
        return find_newer_request(request.record, state.approval_key)
    return find_newer_request(request.record, state.approval_key, state.question.subject)


def find_newer_request(
    record: RequestRecord, approval_key: str, subject: str | None = None
) -> NewerRequest | None:
    """Return the newest approved request after *record*, or else the newest pending one."""
    states = (*SUSPENDED_STATES, "scheduled", "queued", "running", "success")
    records = other_runs.read_task_instances(record, states, newer=True, limit=MAX_RUNS, subject=subject)
    requests = [StoredRequest.from_record_ignoring_errors(newer_record) for newer_record in records]
    outcomes = read_outcomes(requests)
    if subject is not None:
        requests = [
            request
            for request in requests
            if _get_subject(request, outcomes.get(request.record.ti_id, {})) == subject
        ]
    for request in requests:
        outcome = outcomes.get(request.record.ti_id, {})
        if outcome.get("approval_key") == approval_key and outcome["outcome"] in APPROVED_OUTCOMES:
            return NewerRequest(request.record, approved=True)
    for request in requests:
        is_closed = request.status is RequestStatus.OVER or request.is_withdrawn
        if not is_closed and _has_approval_key(request, approval_key):
            is_answered = request.status is RequestStatus.ANSWERED and not request.is_pending
            return NewerRequest(request.record, approved=False, is_answered=is_answered)
    return None


def build_superseded_reply(record: RequestRecord, approval_key: str) -> dict[str, str | None]:
    """Return the newer run that was approved, if any."""
    newer_request = find_newer_request(record, approval_key)
    return {"run_id": newer_request.record.run_id if newer_request and newer_request.approved else None}


def resume_older_requests(record: RequestRecord, approval_key: str) -> None:
    """Resume the older requests with ``supersede=True``. Each task then checks whether it is superseded."""
    # The event poses as a timeout, because workers of every release accept that type.
    event = {"error": "A newer request was approved.", "error_type": "timeout", NOTIFY_KEY: True}
    for older_record in other_runs.read_task_instances(record, SUSPENDED_STATES, newer=False, limit=MAX_RUNS):
        request = StoredRequest.from_record_ignoring_errors(older_record)
        policy = request.state.policy if request.state else None
        if not (_has_approval_key(request, approval_key) and policy and policy.supersede):
            continue
        resume_delay = AnswerService.from_settings().resume_delay
        if request.compute_resume_wait(datetime.now(UTC), resume_delay) > 0:
            # The worker's call would time out during the resume delay.
            threading.Thread(
                target=resume_without_answer, args=(request.record.ti_id, event), daemon=True
            ).start()
        else:
            resume_without_answer(request.record.ti_id, event)


def _get_subject(request: StoredRequest, outcome: Outcome) -> str | None:
    """Return the subject. After ``approve_if``, only the outcome has it."""
    subject: str | None = outcome.get("subject")
    if subject:
        return subject
    if request.state or request.record.row:
        return request.question.subject
    return None


def _has_approval_key(request: StoredRequest, approval_key: str) -> bool:
    return request.state is not None and request.state.approval_key == approval_key
