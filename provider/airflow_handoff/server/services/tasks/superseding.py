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
    supersedes = state.policy is not None and state.policy.supersede
    return newer(request.record, state.approval_key, None if supersedes else state.question.subject)


def newer(record: RequestRecord, key: str, subject: str | None = None) -> Newer | None:
    """Return the newest approved request after *record*, or else the newest pending one."""
    states = (*SUSPENDED_STATES, "scheduled", "queued", "running", "success")
    requests = [
        OpenRequest.leniently(one) for one in other_runs.read(record, states, newer=True, limit=MAX_RUNS)
    ]
    outcomes = outcomes_of(requests)
    if subject is not None:
        requests = [one for one in requests if _subject(one, outcomes.get(one.record.ti_id, {})) == subject]
    for one in requests:
        outcome = outcomes.get(one.record.ti_id, {})
        if outcome.get("approval_key") == key and outcome["outcome"] in APPROVED:
            return Newer(one.record, approved=True)
    pending = (one for one in requests if one.status is not RequestStatus.OVER and _has_key(one, key))
    return next((Newer(one.record, approved=False) for one in pending), None)


def superseded_by(record: RequestRecord, key: str) -> dict[str, str | None]:
    """Return the newer run that was approved, if any."""
    found = newer(record, key)
    return {"run_id": found.record.run_id if found and found.approved else None}


def resume_older(record: RequestRecord, key: str) -> None:
    """Resume the older requests with ``supersede=True``. Each task then checks whether it is superseded."""
    event = {"error": "A newer request was approved.", "error_type": "timeout", NOTIFY: True}
    for one in map(
        OpenRequest.leniently, other_runs.read(record, SUSPENDED_STATES, newer=False, limit=MAX_RUNS)
    ):
        if not (_has_key(one, key) and one.state and one.state.policy and one.state.policy.supersede):
            continue
        if one.settled_in(datetime.now(timezone.utc), AnswerService.configured().settle):
            # The worker's call would time out during the resume delay.
            threading.Thread(target=wake, args=(one.record.ti_id, event), daemon=True).start()
        else:
            wake(one.record.ti_id, event)


def _subject(request: OpenRequest, outcome: Outcome) -> str | None:
    """Return the subject. After ``approve_if``, only the outcome has it."""
    return outcome.get("subject") or (
        request.question.subject if request.state or request.record.row else None
    )


def _has_key(request: OpenRequest, key: str) -> bool:
    return request.state is not None and request.state.approval_key == key
