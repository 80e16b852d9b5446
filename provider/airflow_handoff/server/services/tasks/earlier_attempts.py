"""Read what earlier attempts leave standing for a pending request. These functions block on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store import attempts, audit_log, history
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.digest import V2_PREFIX, V3_PREFIX
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EarlierAttempts,
    EarlierDecision,
    QuestionIdentity,
    hash_subject,
)
from airflow_handoff.hitl.recovery import has_outdated_answer, list_lost_objections
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.audit.earlier_decisions import iter_decisions
from airflow_handoff.server.services.audit.requests import (
    RecordedRequest,
    TaskRequests,
    get_attempt_id,
    map_attempts_to_requests,
    read_known_requests,
    read_task_requests,
)
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks.past_events import read_past_events


def select_tasks_with_past(requests: Sequence[StoredRequest]) -> list[RequestRecord]:
    """Return the instances that have restarted, or are pending and younger than an outcome of their task."""
    restarted = [request.record for request in requests if request.record.is_restarted]
    first_attempts = [
        request.record for request in requests if request.is_open and not request.record.is_restarted
    ]
    instances = [record for record in first_attempts if record.map_index >= 0 or record.iteration]
    return [*restarted, *attempts.filter_created_after_outcome(instances)]


def read_earlier_attempts(request: StoredRequest, recorded: TaskRequests) -> EarlierAttempts:
    """Return the decision before the last clear, and the answers that a retry has not counted."""
    if request.state and request.state.callback:
        return EarlierAttempts()
    position = request.call.position if request.call else None
    question = QuestionIdentity(request.digest, hash_subject(request.question.subject), position)
    result_digest = request.state.held if request.state else None
    decision = _find_earlier_decision(request.record, recorded, question, result_digest)
    if decision and request.state is None and request.status is RequestStatus.BUSY:  # Its digest is unknown.
        decision = decision._replace(has_other_content=False)
    events = _read_events_if_retried(request, recorded.current)
    if not events:
        return EarlierAttempts(decision)
    record = request.record
    if request.state is None:  # Other providers and programs recover no answers.
        state = RequestState(approval_key=record.task_id, kind="approval", question=request.question)
        return EarlierAttempts(decision, list_lost_objections(events, state, request.call, record.try_number))
    objections = list_lost_objections(events, request.state, request.call, record.try_number)
    is_outdated = has_outdated_answer(events, request.state, request.call, record.try_number)
    return EarlierAttempts(decision, objections, is_outdated)


def describe_earlier_decision(record: RequestRecord, question: Sequence[Any]) -> dict[str, Any]:
    """Return that decision to the calling task, which notifies users before it stores its question.

    :param question: A ``QuestionIdentity``, and the digest of the result if there is one.
    """
    recorded = read_task_requests([record])[record.ti_id]
    decision = _find_earlier_decision(record, recorded, QuestionIdentity(*question[:3]), *question[3:])
    return {"decision": decision.serialize() if decision else None}


def _read_events_if_retried(request: StoredRequest, recorded: RecordedRequest) -> Sequence[PastEvent]:
    record = request.record
    if all(entry.details.ti_id == record.ti_id for entry in recorded.entries):
        return ()
    if request.state is None and request.status is RequestStatus.BUSY:  # It may have yet to store its votes.
        return ()
    try:
        return read_past_events(record)
    except FormatTooNew:  # The timeline reports that entry.
        return ()


def _find_earlier_decision(
    record: RequestRecord,
    recorded: TaskRequests,
    question: QuestionIdentity,
    result_digest: str | None = None,
) -> EarlierDecision | None:
    """Return the latest decision about a question. A pending request may have been cleared since."""
    cleared = _read_moved_requests(record, recorded, question.digest) or recorded.cleared
    decisions = [decision for request in cleared for decision in iter_decisions(request)]
    if question.call_position is not None:
        with_subject = [
            item for item in decisions if hash_subject(item.subject or "") == question.subject_hash
        ]
        at_position = [
            item for item in with_subject or decisions if item.question_number == question.call_position
        ]
        decisions = at_position or with_subject
    if not decisions:
        return None
    decision = decisions[-1]
    opposed_results = {
        entry.details.recovery.result_digest
        for request in cleared
        for entry in request.filter_entries(entries.Decision)
        if entry.details.recovery and entry.details.digest in decision.opposed_digests
    }
    if result_digest and result_digest in opposed_results:  # Another subject does not make it a new result.
        decision = decision._replace(opposed_digests=decision.opposed_digests | {question.digest})
    return decision._replace(has_other_content=_has_other_content(decision, recorded.current, question))


def _has_other_content(
    decision: EarlierDecision, current: RecordedRequest, question: QuestionIdentity
) -> bool:
    """Return whether no version of the pending question, before or after a correction, was asked then."""
    digests = {question.digest}
    if question.call_position is None:
        digests.update(_list_digests(current))
    # An earlier release may have used another formula.
    prefix = V3_PREFIX if question.digest.startswith(V3_PREFIX) else V2_PREFIX
    is_comparable = any(digest.startswith(prefix) for digest in decision.digests)
    return is_comparable and decision.digests.isdisjoint(digests)


def _read_moved_requests(record: RequestRecord, recorded: TaskRequests, digest: str) -> list[RecordedRequest]:
    """Return the cleared requests of other instances that asked the same.

    A clear can move an item to another map index, and it replaces the later iterations of a loop.
    """
    digest = next(iter(_list_digests(recorded.current)), digest)  # A correction changes it.
    if record.map_index < 0 and (recorded.cleared or not record.iteration):
        return []
    if recorded.cleared and digest in _list_digests(recorded.cleared[-1]):
        return []
    matches = attempts.read_decisions_before(record, digest if record.map_index >= 0 else None)
    if not matches:
        return []
    since = attempts.read_run_creation_time(record.dag_id, record.run_id)
    matches = [entry for entry in matches if entry.logged_at >= since]
    tasks = {entry.task for entry in matches}
    by_attempt = map_attempts_to_requests(
        audit_log.read_task_entries(tasks, history.EVENTS), read_known_requests(tasks)
    )
    current_ids = attempts.read_current_states(record.dag_id, record.run_id, record.task_id)
    uncleared_ids = {by_attempt[ti_id].ti_id for ti_id in current_ids if ti_id in by_attempt}
    latest_ids = dict.fromkeys(by_attempt[get_attempt_id(entry)].ti_id for entry in matches)
    requests = [by_attempt[ti_id] for ti_id in latest_ids if ti_id not in uncleared_ids]
    # If this instance showed the same before the clear, the items are equal, and none has moved.
    own_openings = [request.snapshots[-1:] for request in recorded.cleared[-1:]]
    return [request for request in requests if request.snapshots[-1:] not in own_openings]


def _list_digests(request: RecordedRequest) -> list[str]:
    return [
        entry.details.digest for entry in request.filter_entries(entries.Decision) if entry.details.digest
    ]
