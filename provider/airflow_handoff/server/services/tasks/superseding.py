"""Find the same approval in other Dag runs. These functions block on the database.

Two approvals are the same if they have the same task, map index and rendered approval key.
"""

from __future__ import annotations

import threading
from datetime import datetime, timezone
from typing import NamedTuple

from airflow_handoff._store import other_runs
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord
from airflow_handoff.hitl.question import APPROVED
from airflow_handoff.hitl.state import NOTIFY
from airflow_handoff.server.services.answers.answer import AnswerService, wake
from airflow_handoff.server.services.lists.runs import Outcome, outcomes_of
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

#: The number of other runs that are examined.
MAX_RUNS = 200


class Newer(NamedTuple):
    """An approved or pending request in a newer run."""

    record: RequestRecord
    approved: bool


def warning(request: OpenRequest) -> Newer | None:
    """Return the newer request to warn about. Without ``supersede``, it must have the same subject."""
    if (state := request.state) is None or state.kind != "approval":
        return None
    if state.policy is not None and state.policy.supersede:
        return newer(request.record, state.approval_key)
    return newer(request.record, state.approval_key, state.question.subject)


def newer(record: RequestRecord, approval_key: str, subject: str | None = None) -> Newer | None:
    """Return the newest approved request after *record*, or else the newest pending one."""
    states = (*SUSPENDED_STATES, "scheduled", "queued", "running", "success")
    requests = [
        OpenRequest.leniently(newer_record)
        for newer_record in other_runs.read(record, states, newer=True, limit=MAX_RUNS)
    ]
    outcomes = outcomes_of(requests)
    if subject is not None:
        requests = [
            request
            for request in requests
            if _subject(request, outcomes.get(request.record.ti_id, {})) == subject
        ]
    for request in requests:
        outcome = outcomes.get(request.record.ti_id, {})
        if outcome.get("approval_key") == approval_key and outcome["outcome"] in APPROVED:
            return Newer(request.record, approved=True)
    for request in requests:
        if request.status is not RequestStatus.OVER and _has_key(request, approval_key):
            return Newer(request.record, approved=False)
    return None


def superseded_by(record: RequestRecord, approval_key: str) -> dict[str, str | None]:
    """Return the newer run that was approved, if any."""
    newer_request = newer(record, approval_key)
    if newer_request and newer_request.approved:
        return {"run_id": newer_request.record.run_id}
    return {"run_id": None}


def resume_older(record: RequestRecord, approval_key: str) -> None:
    """Resume the older requests with ``supersede=True``. Each task then checks whether it is superseded."""
    event = {"error": "A newer request was approved.", "error_type": "timeout", NOTIFY: True}
    for older_record in other_runs.read(record, SUSPENDED_STATES, newer=False, limit=MAX_RUNS):
        request = OpenRequest.leniently(older_record)
        policy = request.state.policy if request.state else None
        if not (_has_key(request, approval_key) and policy and policy.supersede):
            continue
        if request.settled_in(datetime.now(timezone.utc), AnswerService.configured().settle):
            # The worker's call would time out during the resume delay.
            threading.Thread(target=wake, args=(request.record.ti_id, event), daemon=True).start()
        else:
            wake(request.record.ti_id, event)


def _subject(request: OpenRequest, outcome: Outcome) -> str | None:
    """Return the subject. After ``approve_if``, only the outcome has it."""
    subject: str | None = outcome.get("subject")
    if subject:
        return subject
    if request.state or request.record.row:
        return request.question.subject
    return None


def _has_key(request: OpenRequest, approval_key: str) -> bool:
    return request.state is not None and request.state.approval_key == approval_key
