"""Build and write the audit log entries of requests and answers. These functions block on the database."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, TypeVar

from pydantic_core import to_jsonable_python

from airflow_handoff._schema import entries, formats
from airflow_handoff._schema.envelopes import strip_envelopes, unwrap_mapping
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, dags, records, requesters
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import settings
from airflow_handoff.hitl import KEEP_TOTALS_KEY, replay
from airflow_handoff.hitl.approvers import Eligible, evaluate_eligibility
from airflow_handoff.hitl.delivery.slack import is_thread_id
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.result import get_correction_field_names
from airflow_handoff.hitl.question import (
    COMMENT,
    FINAL_KEY,
    REJECT,
    Question,
    Respondent,
    Vote,
    drop_comment,
    extract_comment,
)
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.tables.correction import Redact
from airflow_handoff.hitl.validation import Accepted
from airflow_handoff.hitl.verdict import Counted, Decision, Rejected, find_changed_values
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.audit import (
    corrected_cells,
    effects,
    reading,
    snapshots,
    submitted_values,
)
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser, Log

_MAX_ENTRIES = 5_000
#: More could displace the question from an entry on MySQL.
_MAX_THREADS = 50
C = TypeVar("C", bound=entries.Closing)


def build_answer_details(
    request: StoredRequest, submission: Submission, decision: Decision | None, *, is_delayed: bool = False
) -> entries.Answer:
    """Build the details of an answer's entry, which must be enough to recover the vote after a retry."""
    state = request.state
    user = submission.identify_respondent(request)
    values = {} if submission.receipt else submission.params_input
    details = entries.Answer(
        channel=submission.channel,
        digest=request.digest,
        approval_key=state.approval_key if state else request.record.task_id,
        chosen_options=list(submission.chosen_options),
        comment=extract_comment(values),
        level=state.level if state else 0,
        respondent=_to_entry_user(user),
        expects_outcome=state is not None,
    )
    mask_values = request.build_masker()
    submitted_values.record_values(details, _select_form_values(state, values), mask_values)
    if submission.receipt:
        details = details.model_copy(
            update={name: getattr(submission.receipt, name) for name in submission.receipt.model_fields_set}
        )
    if state is not None and (threads := _select_slack_threads(state)):
        details.threads = threads
    if is_delayed:  # It can be saved after the deadline, so an auditor also needs its arrival.
        details.arrived_at = submission.arrived_at
    if delegator := _find_delegator(state, user, decision):
        details.on_behalf_of = _to_entry_user(delegator)
    if isinstance(decision, Counted):
        _add_vote_details(details, state, decision.vote)
        details.changed = _mask_changed_fields(decision, mask_values)
    if isinstance(decision, Accepted | Counted):
        _add_recovery_record(details, request, decision)
        if decision.answer.kept_totals:
            details.kept_totals = list(decision.answer.kept_totals)
    snapshot = None
    if settings.get_boolean("audit_snapshots"):
        snapshot = _record_answered_values(details, request, values, decision)
    _add_context(details, request.record, snapshot)
    return details


def _select_form_values(state: RequestState | None, values: Mapping[str, Any]) -> dict[str, Any]:
    has_comment_field = state is not None and COMMENT in state.question.form
    form_values = dict(values) if has_comment_field else drop_comment(values)
    form_values.pop(FINAL_KEY, None)
    form_values.pop(KEEP_TOTALS_KEY, None)
    return form_values


def _add_recovery_record(
    details: entries.Answer, request: StoredRequest, decision: Accepted | Counted
) -> None:
    state = request.state
    if state is None or state.callback is not None:
        return
    details.recovery = _build_recovery_record(request)
    details.recovery.is_correction = bool(find_changed_values(state, decision.answer))
    details.recovery.rejects = isinstance(decision, Rejected)


def _record_answered_values(
    details: entries.Answer, request: StoredRequest, values: Mapping[str, Any], decision: Decision | None
) -> entries.Snapshot:
    """Add the edits that take effect to an answer's entry, and return the snapshot of what was answered."""
    state = request.state
    # Validation normalizes the values, for example to the decimal places of the current one.
    if values and isinstance(decision, Accepted | Counted):
        values = decision.answer.params_input
    if details.chosen_options == [REJECT]:
        if isinstance(decision, Counted):  # Its vote has only the edits that ``revise`` gets.
            passed_edits = {name: new for name, (_, new) in decision.vote.changed.items()}
            corrected_cells.record_changes(details, request, passed_edits)
        values = _drop_result_edits(state, values)
    elif not (state and state.callback):
        corrected_cells.record_changes(details, request, values)
    return snapshots.build_snapshot(request, request.question, values, *_get_result_and_attachments(state))


def _drop_result_edits(state: RequestState | None, values: Mapping[str, Any]) -> dict[str, Any]:
    """Omit a rejection's edits of the result, because the user has rejected the result that was shown."""
    result_fields = get_correction_field_names(state) if state else ()
    return {name: value for name, value in values.items() if name not in result_fields}


def _add_vote_details(details: entries.Answer, state: RequestState | None, vote: Vote) -> None:
    details.level = vote.level
    if vote.delegators:
        details.delegators = list(map(_to_entry_user, vote.delegators))
    if state and state.offers_final_rejection and not vote.approved:
        details.final = vote.final


def _select_slack_threads(state: RequestState) -> dict[str, str]:
    """Leave out the threads of emails, which cannot be edited."""
    threads = [(address, thread) for address, thread in state.threads.items() if is_thread_id(thread)]
    return dict(threads[:_MAX_THREADS])


def _build_recovery_record(request: StoredRequest) -> entries.Recovery:
    """Record which round or ``ask()`` call is open."""
    recovery = entries.Recovery(version=formats.RECOVERY.version, question_number=request.question_number)
    recovery.result_digest = request.state.held if request.state else None
    call = strip_envelopes(unwrap_mapping(request.record.next_kwargs).get("asked"))
    if isinstance(call, Mapping) and "name" in call:
        recovery.call_name = replay.hash_name(call["name"])
        recovery.is_repeated = bool(call.get("is_repeated"))
        if "once_names" in call:
            recovery.once_names = call["once_names"]
    return recovery


def _to_entry_user(user: Respondent) -> entries.User:
    return entries.User(id=user.id, name=user.name)


def _find_delegator(
    state: RequestState | None, user: Respondent, decision: Decision | None
) -> Respondent | None:
    if isinstance(decision, Counted):
        return decision.vote.on_behalf_of
    if state is None:
        return None
    user_eligibility = evaluate_eligibility(state, user, datetime.now(UTC), admitted=True)
    if isinstance(user_eligibility, Eligible):
        return user_eligibility.on_behalf_of
    return None


def _mask_changed_fields(decision: Counted, mask_values: Redact) -> dict[str, Any]:
    # The values before a correction are part of the question, so they count as a snapshot.
    if not settings.get_boolean("audit_snapshots"):
        return {}
    changed_fields = {
        name: [mask_values({name: value})[name] for value in old_and_new]
        for name, old_and_new in to_jsonable_python(decision.vote.changed).items()
    }
    # Two copies of a long list would displace the rest on MySQL.
    if len(json.dumps(changed_fields)) > corrected_cells.MAX_CHANGES_CHARS:
        return {}
    return changed_fields


def record_request(record: RequestRecord) -> None:
    """Record a new request. Reopening it after a vote or an invalid answer adds no entry."""
    if record.row is None or _read_last_event(record) == Event.REQUESTED:
        return
    request = StoredRequest(record, state=None)
    details = entries.Requested()
    _add_context(details, record, _build_snapshot_if_enabled(request, request.question))
    audit_log.append_entry(details, record, "handoff")


def record_outcome(record: RequestRecord, xcom_value: object) -> None:
    """Record how a request ended, from the outcome XCom that its task pushed."""
    outcome = strip_envelopes(xcom_value)
    # A custom XCom backend may push only a reference, and then the task also pushes a summary.
    if not isinstance(outcome, Mapping) or not {"outcome", "approval_key"} <= set(outcome):
        return
    if _read_last_event(record) == Event.OUTCOME:
        return
    if record.row is None and record.is_restarted and not outcome["outcome"].endswith("_by_rule"):
        attempts.copy_latest_row(record)  # The retry has recovered the answers, and so has not asked.
        record = records.read_attempt(record.ti_id) or record
    request = StoredRequest.from_record_ignoring_errors(record)
    digest = outcome.get("digest") or None
    kind = outcome.get("kind") or None
    if request.state is not None:
        digest = digest or request.state.digest
        kind = kind or request.state.kind
    details = entries.Outcome(
        approval_key=outcome["approval_key"],
        outcome=outcome["outcome"],
        code=outcome.get("code"),
        timedout=outcome.get("timedout"),
        voters=outcome.get("voters"),
        digest=digest,
        kind=kind,
        chosen_options=(outcome.get("answer") or {}).get("chosen_options"),
    )
    if details.timedout and request.state is not None:
        details.recovery = _build_recovery_record(request)
        # The pushed outcome has no answer with a custom XCom backend, or without ``do_xcom_push``.
        if details.outcome in ("answered", "branched") and not details.chosen_options:
            details.chosen_options = list(request.state.defaults or ())
    snapshot = None
    if settings.get_boolean("audit_snapshots"):
        snapshot = _build_outcome_snapshot(request, details, outcome)
    _add_context(details, record, snapshot)
    audit_log.append_entry(details, record, "handoff")


def _build_outcome_snapshot(
    request: StoredRequest, details: entries.Outcome, outcome: Mapping[str, Any]
) -> entries.Snapshot | None:
    """Return the question with the values that the task has released."""
    record = request.record
    shown_result, attachments = _get_result_and_attachments(request.state)
    if outcome.get("attachments"):
        attachments = [File(**attachment) for attachment in outcome["attachments"]]
    corrected_result = ShownResult.model_validate(outcome["result"]) if outcome.get("result") else None
    if "subject" in outcome:  # approve_if creates no HITL row.
        question = Question(subject=outcome["subject"], options=())
    elif request.state is None and (answer_snapshot := _read_deciding_snapshot(record, details)):
        # A retry has recovered the answers, and so has no state.
        if corrected_result:
            return snapshots.rebuild_with_result(request, answer_snapshot, corrected_result)
        return answer_snapshot
    elif request.state or record.row:
        question = request.question
    elif corrected_result:
        question = Question(subject=details.approval_key or "", options=())
    else:
        return None
    values = {} if details.kind == "callback" else _get_submitted_values(record, outcome)
    if details.outcome == "rejected":
        values = _drop_result_edits(request.state, values)
    if corrected_result:  # The task has applied the corrections.
        question = question.filled_in(values)
    return snapshots.build_snapshot(request, question, values, corrected_result or shown_result, attachments)


def _get_submitted_values(record: RequestRecord, outcome: Mapping[str, Any]) -> dict[str, Any]:
    answer = outcome.get("answer") or {}
    values: dict[str, Any] = answer.get("params_input") or {}
    # The pushed outcome has no answer with a custom XCom backend, or without ``do_xcom_push``.
    if not values and record.row:
        return record.row.params_input
    return values


def _read_deciding_snapshot(record: RequestRecord, details: entries.Outcome) -> entries.Snapshot | None:
    """Return the snapshot in the entry of the deciding answer."""
    if not details.voters:
        return None
    answers = reading.read_entries_by_kind(record.task_key, entries.Answer, limit=_MAX_ENTRIES)
    entry = effects.find_vote_entry(details.voters[-1], answers)
    return entry.details.question if entry else None


def add_voters_and_snapshot(details: C, request: StoredRequest) -> C:
    """Complete the details of an entry with which a user closes a request without answering it."""
    state = request.copy_with_vote_counted().state
    details.approval_key = state.approval_key if state else None
    votes = state.votes if state else ()
    details.voters = [
        entries.Voter(name=vote.respondent.name, options=list(vote.chosen_options), at=vote.responded_at)
        for vote in votes
        if vote.respondent
    ]
    snapshot = None
    if state or request.record.row:
        snapshot = _build_snapshot_if_enabled(StoredRequest(request.record, state), request.question)
    _add_context(details, request.record, snapshot)
    return details


def build_mark_entry(ti_id: str, user: BaseUser | None) -> Log | None:
    """Build the entry for Mark Success, from the task instance as it is before the transaction."""
    if (record := records.read_attempt(ti_id)) is None or record.state == "success":
        return None
    request = StoredRequest.from_record_ignoring_errors(record)
    details = add_voters_and_snapshot(entries.Marked(channel="airflow"), request)
    if request.state is None and details.question:  # Once the task has ended, only the log has its result.
        for entry in audit_log.filter_by_kind(_read_attempt_entries(record), entries.AboutRequest):
            details.question = entry.details.question or details.question
    username = str(user.get_name()) if user else ""
    return audit_log.build_entry(details, record, username)


def _read_attempt_entries(record: RequestRecord) -> list[AnyLogEntry]:
    log_entries = reading.read_entries(record.task_key, Event.REQUESTED, Event.OUTCOME, limit=_MAX_ENTRIES)
    return [entry for entry in log_entries if entry.details.ti_id == record.ti_id]


def _read_last_event(record: RequestRecord) -> str | None:
    log_entries = _read_attempt_entries(record)
    return log_entries[-1].event if log_entries else None


def _get_result_and_attachments(state: RequestState | None) -> tuple[ShownResult | None, Sequence[File]]:
    if state is None:
        return None, ()
    return state.result, state.attachments


def _build_snapshot_if_enabled(request: StoredRequest, question: Question) -> entries.Snapshot | None:
    if not settings.get_boolean("audit_snapshots"):
        return None
    return snapshots.build_snapshot(request, question, {}, *_get_result_and_attachments(request.state))


def _add_context(
    details: entries.AboutRequest, record: RequestRecord, snapshot: entries.Snapshot | None
) -> None:
    """Add what makes an entry readable after its run is deleted."""
    account: Mapping[str, str] = {}
    if record.started_by:
        account = requesters.read_requester(record) or {}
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
        details.attempts = [attempt.id for attempt in attempts.read_attempts(record).current]
    if snapshot is not None:
        details.question = snapshot if is_answer else snapshots.add_search_cells(record, snapshot)
