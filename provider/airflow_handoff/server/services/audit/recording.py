"""Build and write the audit log entries of requests and answers. These functions block on the database."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from typing import Any, TypeVar

from pydantic_core import to_jsonable_python

from airflow_handoff._schema import entries
from airflow_handoff._schema.envelopes import unwrapped
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, dags, records, requesters
from airflow_handoff._store.audit_log import Line
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import settings
from airflow_handoff.hitl.approvers import MayAnswer, eligibility
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import COMMENT, REJECT, Question, Respondent, comment_in, without_comment
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.verdict import Accepted, Counted, Decision
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.audit import corrected_cells, effects, masking, reading, snapshots
from airflow_handoff.server.services.request import OpenRequest

_MAX_ENTRIES = 5_000
C = TypeVar("C", bound=entries.Closing)


def answer_details(
    request: OpenRequest, given: Submission, decided: Decision | None, *, is_delayed: bool = False
) -> entries.Answer:
    """Build the details of an answer's entry, which must be enough to recover the vote after a retry."""
    state = request.state
    user = given.respondent_of(request)
    values = {} if given.receipt else given.params_input
    # Validation normalizes the values, for example to the decimal places of the current one.
    final = decided.answer.params_input if values and isinstance(decided, Accepted | Counted) else values
    is_declared = state is not None and COMMENT in state.question.form
    details = entries.Answer(
        channel=given.channel,
        digest=request.digest,
        approval_key=state.approval_key if state else request.record.task_id,
        chosen_options=list(given.chosen_options),
        params_input=dict(values) if is_declared else without_comment(values),
        comment=comment_in(values),
        level=state.level if state else 0,
        respondent=_user(user),
        expects_outcome=state is not None,
    )
    if given.receipt:
        details = details.model_copy(
            update={name: getattr(given.receipt, name) for name in given.receipt.model_fields_set}
        )
    if is_delayed:  # It can be saved after the deadline, so an auditor also needs its arrival.
        details.arrived_at = given.arrived_at
    if delegator := _delegator(state, user, decided):
        details.on_behalf_of = _user(delegator)
    if isinstance(decided, Counted):
        details.level = decided.vote.level
        details.changed = _changed_fields(decided, state.result if state else None)
    is_rejection = tuple(given.chosen_options) == (REJECT,)
    if settings.switch("audit_snapshots") and not is_rejection and not (state and state.callback):
        corrected_cells.add_to(details, request, final)
    _add_context(details, request.record, _snapshot(request, request.question, final))
    return details


def _user(user: Respondent) -> entries.User:
    return entries.User(id=user.id, name=user.name)


def _delegator(state: RequestState | None, user: Respondent, decided: Decision | None) -> Respondent | None:
    if isinstance(decided, Counted):
        return decided.vote.on_behalf_of
    found = state and eligibility(state, user, datetime.now(timezone.utc), admitted=True)
    return found.on_behalf_of if isinstance(found, MayAnswer) else None


def _changed_fields(decided: Counted, result: ShownResult | None) -> dict[str, Any]:
    # The values before a correction are part of the question, so they count as a snapshot.
    if not settings.switch("audit_snapshots"):
        return {}
    changed = masking.for_result(result)(to_jsonable_python(decided.vote.changed))
    # Two copies of a long list would displace the rest on MySQL.
    return dict(changed) if len(json.dumps(changed)) <= corrected_cells.MAX_CHARS else {}


def record_request(record: RequestRecord) -> None:
    """Record a new request. Reopening it after a vote or an invalid answer adds no entry."""
    if record.row is None or _last_event(record) == Event.REQUESTED:
        return
    request = OpenRequest(record, None)
    details = entries.Requested()
    _add_context(details, record, _snapshot(request, request.question, {}))
    audit_log.append(details, record, "handoff")


def record_outcome(record: RequestRecord, pushed: Any) -> None:
    """Record how a request ended, from the outcome XCom that its task pushed."""
    outcome = unwrapped(pushed)
    # A custom XCom backend may push only a reference, and then the task also pushes a summary.
    if not isinstance(outcome, Mapping) or not {"outcome", "approval_key"} <= set(outcome):
        return
    if _last_event(record) == Event.OUTCOME:
        return
    request = OpenRequest.leniently(record)
    state = request.state
    details = entries.Outcome(
        approval_key=outcome["approval_key"],
        outcome=outcome["outcome"],
        code=outcome.get("code"),
        timedout=outcome.get("timedout"),
        voters=outcome.get("voters"),
        digest=outcome.get("digest") or (state.digest if state else None),
        kind=outcome.get("kind") or (state.kind if state else None),
        chosen_options=(outcome.get("answer") or {}).get("chosen_options"),
    )
    snapshot = _outcome_snapshot(request, details, outcome) if settings.switch("audit_snapshots") else None
    _add_context(details, record, snapshot)
    audit_log.append(details, record, "handoff")


def _outcome_snapshot(
    request: OpenRequest, details: entries.Outcome, outcome: Mapping[str, Any]
) -> entries.Snapshot | None:
    """Return the question with the values that the task has released."""
    record = request.record
    shown, attachments = _shown(request.state)
    attachments = [File(**one) for one in outcome.get("attachments") or ()] or attachments
    corrected = ShownResult.model_validate(outcome["result"]) if outcome.get("result") else None
    if "subject" in outcome:  # approve_if creates no HITL row.
        question = Question(subject=outcome["subject"], options=())
    elif request.state is None and (asked := _last_question(record, details)):
        # A retry has recovered the answers, and so has neither a state nor, on Airflow 3.4, a row.
        return snapshots.with_result(record, asked, corrected) if corrected else asked
    elif request.state or record.row:
        question = request.question
    elif corrected:
        question = Question(subject=details.approval_key or "", options=())
    else:
        return None
    # The pushed outcome has no answer with a custom XCom backend, or without ``do_xcom_push``.
    answer = outcome.get("answer") or {}
    submitted = answer.get("params_input") or (record.row.params_input if record.row else {})
    values = {} if details.kind == "callback" else submitted
    if corrected:  # The task has applied the corrections.
        question = question.filled_in(values)
    return snapshots.of(record, question, values, corrected or shown, attachments)


def _last_question(record: RequestRecord, details: entries.Outcome) -> entries.Snapshot | None:
    """Return the snapshot in the entry of the deciding answer."""
    if not details.voters:
        return None
    answers = reading.read_kind(record.coordinates, entries.Answer, limit=_MAX_ENTRIES)
    line = effects.entry_of(details.voters[-1], answers)
    return line.details.question if line else None


def closed(details: C, request: OpenRequest) -> C:
    """Complete the details of an entry with which a user closes a request without answering it."""
    state = request.once_counted().state
    details.approval_key = state.approval_key if state else None
    details.voters = [
        entries.Voter(name=vote.respondent.name, options=list(vote.chosen_options), at=vote.responded_at)
        for vote in (state.votes if state else ())
        if vote.respondent
    ]
    counted = OpenRequest(request.record, state)
    snapshot = _snapshot(counted, request.question, {}) if state or request.record.row else None
    _add_context(details, request.record, snapshot)
    return details


def mark_entry(ti_id: str, user: Any) -> Any:
    """Build the entry for Mark Success, from the task instance as it is before the transaction."""
    if (record := records.read_attempt(ti_id)) is None or record.state == "success":
        return None
    request = OpenRequest.leniently(record)
    details = closed(entries.Marked(channel="airflow"), request)
    if request.state is None and details.question:  # Once the task has ended, only the log has its result.
        for line in audit_log.only(_own_entries(record), entries.AboutRequest):
            details.question = line.details.question or details.question
    return audit_log.entry(details, record, str(user.get_name()) if user else "")


def _own_entries(record: RequestRecord) -> list[Line]:
    lines = reading.read_entries(record.coordinates, Event.REQUESTED, Event.OUTCOME, limit=_MAX_ENTRIES)
    return [line for line in lines if line.details.ti_id == record.ti_id]


def _last_event(record: RequestRecord) -> str | None:
    return next((line.event for line in reversed(_own_entries(record))), None)


def _shown(state: RequestState | None) -> tuple[ShownResult | None, Sequence[File]]:
    return (state.result, state.attachments) if state else (None, ())


def _snapshot(request: OpenRequest, question: Question, values: Mapping[str, Any]) -> entries.Snapshot | None:
    if not settings.switch("audit_snapshots"):
        return None
    return snapshots.of(request.record, question, values, *_shown(request.state))


def _add_context(
    details: entries.AboutRequest, record: RequestRecord, snapshot: entries.Snapshot | None
) -> None:
    """Add what makes an entry readable after its run is deleted."""
    account = (requesters.recorded(record) if record.started_by else None) or {}
    details.requester = entries.Requester(
        id=account.get("id"),
        name=record.started_by,
        username=account.get("username"),
        run_type=record.run_type,
    )
    details.iteration = record.iteration
    details.dag_version = dags.read_version_number(record.dag_version_id) if record.dag_version_id else None
    details.bundle_version = record.bundle_version
    is_answer = isinstance(details, entries.Answer)
    if record.try_number > 1 and not is_answer:
        details.attempts = [one.id for one in attempts.read(record).current]
    if snapshot is not None:
        details.question = snapshot if is_answer else snapshots.searchable(record, snapshot)
