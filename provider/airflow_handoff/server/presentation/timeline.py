"""The timeline of a request: votes, comments, corrections, reassignments and reminders."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, NamedTuple

from pydantic import AwareDatetime, TypeAdapter, ValidationError

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries as kinds
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, records
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff._store.records import TaskKey
from airflow_handoff._store.tickets import WITHDRAWAL_KEY
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.approvers import compute_escalation_level, list_escalation_times
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.masking import mask_correction
from airflow_handoff.hitl.presentation import channels
from airflow_handoff.hitl.presentation.refusals import describe_reasons
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.presentation.rounds import REQUESTED_CHANGES
from airflow_handoff.hitl.presentation.status import classify_answer, describe_choice
from airflow_handoff.hitl.question import OK, REJECT, Vote, extract_comment
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.correction import CorrectionText
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.tables.stated_totals import format_total_name
from airflow_handoff.server.models import TimelineEvent
from airflow_handoff.server.pages.table.index import load_table
from airflow_handoff.server.pages.task_facts import read_requester_name
from airflow_handoff.server.services.audit import (
    corrected_cells,
    effects,
    other_providers,
    reading,
    snapshots,
)
from airflow_handoff.server.services.audit.answers import RecordedAnswer
from airflow_handoff.server.services.audit.outcomes import Outcome, read_outcomes
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks.past_events import find_unanswered_tickets

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: An audit log entry may be timestamped slightly before its answer.
_CLOCK_SLACK = timedelta(seconds=1)
_NOTICEABLE_DELAY = timedelta(seconds=10)
#: More reminders than this share one entry.
_MAX_SEPARATE_REMINDERS = 3
_MAX_REOPENINGS = 100
_MAX_LISTED_CHANGES = 10
_TIMES = TypeAdapter(list[AwareDatetime])
#: Describes the old and new value of each form field.
ChangeDescriber = Callable[[Mapping[str, Any]], Sequence[CorrectionText]]
#: The notes of a vote that is not part of the outcome.
NOT_COUNTED = "not counted"
ASKED_AGAIN = "asked again after a change"
_NOT_SAVED = "not saved"
_WITHHELD_MESSAGE = (
    "Other users' comments and changes in earlier requests require permission to read audit logs."
)


class EarlierQuestion(NamedTuple):
    """A question as the audit log has it. *body* and *shown_values* are Markdown."""

    subject: str
    body: str
    shown_values: str
    is_truncated: bool


def _describe_question(
    answer: kinds.Decision, formats: Formats, *, shows_input: bool
) -> EarlierQuestion | None:
    """Describe the question of an answer.

    :param shows_input: Whether the reader may see what that user has entered, which the values include.
    """
    snapshot = snapshots.get_entry_snapshot(answer)
    if snapshot is None:
        return None
    values = snapshots.render_values_as_markdown(snapshot, formats) if shows_input else ""
    return EarlierQuestion(
        snapshot.subject,
        snapshots.get_description(snapshot),
        values,
        snapshot.truncated or snapshots.is_truncated(snapshot),
    )


@dataclass(frozen=True)
class TimelineEntry:
    """One event.

    :param notes: Short remarks, such as the channel or that the vote no longer counts.
    """

    at: datetime | None
    user: str
    action: str
    comment: str | None = None
    changes: Sequence[CorrectionText] = ()
    notes: Sequence[str] = ()
    #: The other users that *action* ends with, each after a phrase such as "for".
    other_users: Sequence[tuple[str, str]] = ()
    #: When an answer was sent, if it was saved noticeably later.
    sent_at: datetime | None = None
    #: The chosen options, if it is a valid answer.
    options: Sequence[str] | None = None
    #: Whether it is a vote that no longer counts.
    is_void: bool = False
    #: Whether it is an answer that the task did not accept. The comment then has the reasons.
    is_invalid: bool = False
    #: The times of the earlier reminders that it also stands for.
    earlier_times: Sequence[datetime] = ()
    is_run_start: bool = False
    #: The account of an answer in the HITL row, in which Airflow stores a display name.
    user_id: str | None = None
    #: The question of an answer, if it has been replaced.
    question: EarlierQuestion | None = None
    #: Whether it is an answer from before a retry or a clear.
    is_earlier: bool = False

    @property
    def remarks(self) -> list[str]:
        """What approvers need of the *notes*."""
        remarks = [note for note in self.notes if note in (ASKED_AGAIN, _NOT_SAVED)]
        if self.is_void and not remarks:
            remarks.append("no longer applies")
        return [*remarks, "earlier request"] if self.is_earlier else remarks

    @property
    def is_unsaved(self) -> bool:
        """Whether it is an answer that was not saved."""
        return _NOT_SAVED in self.notes

    @property
    def kind(self) -> str:
        """``approved``, ``rejected`` or ``answered`` for an answer, ``void`` if it does not count."""
        if self.is_void:
            return "void"
        return "" if self.options is None else classify_answer(self.options)

    def describe_action(self, names: Mapping[str, str]) -> str:
        """Return the action, with the page's name for each user."""
        return " ".join([self.action, *(f"{phrase} {names[name]}" for phrase, name in self.other_users)])

    def matches_log_entry(self, log_entry: LogEntry[kinds.Answer]) -> bool:
        """Return whether *log_entry* can be the audit log's record of this answer."""
        answer = log_entry.details
        # A request may refer to the user by email address, but the audit log has the username.
        respondent = reading.get_respondent(log_entry)
        is_same_user = self.user in (log_entry.owner, respondent.name) or self.user_id == respondent.id
        if not is_same_user or self.options is None or list(self.options) != answer.chosen_options:
            return False
        if self.at and answer.responded_at:
            return abs(answer.responded_at - self.at) < _CLOCK_SLACK
        return self.at is None or log_entry.logged_at >= self.at - _CLOCK_SLACK


def build_timeline(
    request: StoredRequest, formats: Formats, user: BaseUser | None = None
) -> tuple[list[TimelineEntry], str | None]:
    """Return the events of a request. Blocks on the database.

    Everyone who can see a request sees its votes, both while it is pending and afterwards.

    :param user: A logged-in user, who may be permitted to see more of the audit log.
    :returns: The events, and a message if some are hidden from the user.
    """
    record = request.record
    entries, withheld_message = build_answer_timeline(request, formats, user, is_complete=True)
    if (started_at := record.started_at) is None:
        return entries, withheld_message
    # Clearing a finished run resets its start.
    if entries and entries[0].at and entries[0].at < started_at:
        started_at = attempts.read_run_creation_time(record.dag_id, record.run_id)
    return [
        TimelineEntry(started_at, read_requester_name(request), "started the run", is_run_start=True),
        *entries,
    ], withheld_message


def describe_timeline(task_key: TaskKey, user: BaseUser) -> list[TimelineEvent]:
    """Return the events of a request for the REST API. Blocks on the database."""
    record = records.read_request(*task_key)
    if record is None:
        return []
    request = StoredRequest.from_record_ignoring_errors(record).copy_with_vote_counted()
    entries, _ = build_timeline(request, ENGLISH, user)
    return [
        TimelineEvent(
            at=entry.at,
            user=entry.user,
            action=entry.describe_action({name: name for _, name in entry.other_users}),
            comment=entry.comment,
            changes=list(map(str, entry.changes[:_MAX_LISTED_CHANGES])),
            change_summaries=[change.format_summary() for change in entry.changes[:_MAX_LISTED_CHANGES]],
            change_count=len(entry.changes),
            notes=list(entry.notes),
        )
        for entry in entries
    ]


def build_answer_timeline(
    request: StoredRequest, formats: Formats, user: BaseUser | None = None, *, is_complete: bool = False
) -> tuple[list[TimelineEntry], str | None]:
    """Like :func:`build_timeline`, but without the start of the run.

    :param is_complete: Whether to include reminders, and answers that were not saved.
    """
    record = request.record
    # Entries of a deleted run with the same ID are not part of this request.
    since = attempts.read_run_creation_time(record.dag_id, record.run_id)
    all_entries = reading.read_entries(
        request.task_key,
        Event.REASSIGNED,
        Event.TICKET,
        Event.REQUESTED,
        *effects.EVENTS,
        since=since,
        limit=5_000,
    )
    log_entries = [log_entry for log_entry in all_entries if log_entry.event != Event.TICKET]
    if record.is_restarted and request.state is None:
        log_entries += other_providers.read_earlier_tries(request.task_key)
        log_entries.sort(key=lambda log_entry: log_entry.logged_at)
    outcome: Outcome = {}
    if request.status is not RequestStatus.OPEN:
        outcome = read_outcomes([request]).get(record.ti_id, {})
    pending_round = request.question_number if request.is_pending and request.state else None
    recorded = RecordedRequest(log_entries, pending_round)  # It also has the requests before a clear.
    annotator = _AnswerAnnotator(request, log_entries)
    entries = list(_iter_other_events(log_entries, is_logged_in=user is not None))
    if is_complete:
        entries += _list_reminders(request, outcome)
        entries += _list_escalations(request, outcome)
        entries += _list_task_endings(request, recorded)
        entries += _list_unsaved_answers(all_entries, annotator.current_attempt_ids)
    if is_complete and user is not None:
        entries += _list_earlier_timeouts(recorded, formats)
        reopenings = reading.read_entries(
            request.task_key, Event.ASKED_AGAIN, since=since, limit=_MAX_REOPENINGS
        )
        entries += map(convert_log_entry, reopenings)
    answers = _AnswerList(request, recorded, outcome, annotator, formats, user)
    entries += answers.list_entries()
    return _sort_by_time(entries), _WITHHELD_MESSAGE if answers.has_withheld else None


def drop_form_option(entries: Sequence[TimelineEntry]) -> list[TimelineEntry]:
    """Say "answered" for the option of a form, which its user never saw."""
    choice = describe_choice([OK])
    return [replace(entry, action="answered") if entry.action == choice else entry for entry in entries]


def build_record_timeline(
    recorded: RecordedRequest, formats: Formats, reader: Reader, *, is_auditor: bool
) -> list[TimelineEntry]:
    """Return the events of a request from its entries alone. Blocks on the database.

    :param is_auditor: Whether the reader may see the comments, changes and channels of other users.
    """
    entries = list(_iter_other_events(recorded.entries, is_logged_in=True))
    reopenings = reading.read_entries(
        recorded.task_key, Event.ASKED_AGAIN, where=reader.entry_conditions, limit=_MAX_REOPENINGS
    )
    entries += (convert_log_entry(entry) for entry in reopenings if entry.details.ti_id == recorded.ti_id)
    entries += _list_earlier_timeouts(recorded, formats)
    for answer in recorded.answers:
        shows_input = is_auditor or reader.is_author(answer.entry)
        entry = _convert_answer(answer, formats, shows_input=shows_input)
        if shows_input:
            entry = replace(entry, changes=_describe_logged_corrections(answer, formats))
        else:
            entry = replace(entry, comment=None, notes=())
        if answer.counted is False:
            entry = replace(entry, notes=[*entry.notes, _explain_void_answer(answer)], is_void=True)
        entries.append(entry)
    return _sort_by_time(drop_form_option(entries) if recorded.is_form else entries)


def _convert_answer(answer: RecordedAnswer, formats: Formats, *, shows_input: bool) -> TimelineEntry:
    """Return an answer with its question, if that has been replaced."""
    entry = convert_log_entry(answer.entry)
    if not answer.has_earlier_question:
        return entry
    return replace(entry, question=_describe_question(answer.details, formats, shows_input=shows_input))


def _explain_void_answer(answer: RecordedAnswer) -> str:
    return ASKED_AGAIN if answer.is_revised else NOT_COUNTED


def _describe_logged_corrections(answer: RecordedAnswer, formats: Formats) -> list[CorrectionText]:
    return [
        correction.format_change(formats) for correction in corrected_cells.read_corrections(answer.entry)
    ]


class _AnswerList:
    """Merges the answers in the audit log with those of the request, as far as one reader may see them."""

    def __init__(
        self,
        request: StoredRequest,
        recorded: RecordedRequest,
        outcome: Outcome,
        annotator: _AnswerAnnotator,
        formats: Formats,
        user: BaseUser | None,
    ) -> None:
        self._recorded = recorded
        self._annotator = annotator
        self._formats = formats
        self._reader = Reader(user) if user is not None else None
        self._is_auditor = user is not None and apiserver.may_access(
            user, "GET", "AUDIT_LOG", request.record.dag_id
        )
        # Users can edit the outcome XCom, so it only annotates entries of the audit log.
        self._describe_changes = _build_change_describer(request, recorded.entries, outcome, formats)
        self._visible_answers = _list_visible_answers(request, self._describe_changes)
        self._recorded_votes = list(_convert_stored_votes(outcome, self._describe_changes))
        self.has_withheld = False

    def list_entries(self) -> list[TimelineEntry]:
        """Return each answer once. Call this only once."""
        logged = [self._convert(answer) for answer in self._recorded.answers]
        return [*filter(None, logged), *self._visible_answers]

    def _convert(self, answer: RecordedAnswer) -> TimelineEntry | None:
        reader = self._reader
        visible_match = _pop_match(self._visible_answers, answer.entry)
        match = _pop_match(self._recorded_votes, answer.entry) or visible_match
        shows_input = self._is_auditor or (reader is not None and reader.is_author(answer.entry))
        if reader is None:  # A signed link is for one question.
            entry = convert_log_entry(answer.entry)
        else:
            entry = _convert_answer(answer, self._formats, shows_input=shows_input)
        if match or shows_input or self._annotator.is_current_vote(answer):
            entry = replace(entry, changes=self._describe_corrections(answer, (match, visible_match)))
        elif reader is not None:  # The record shows them as much.
            entry = replace(entry, comment=None, notes=())
            self.has_withheld = True
        else:
            return None
        return replace(
            entry,
            notes=[*entry.notes, *self._annotator.list_notes(answer, match)],
            is_void=self._annotator.is_void(answer, match),
            is_earlier=answer.details.ti_id not in self._annotator.current_attempt_ids,
        )

    def _describe_corrections(
        self, answer: RecordedAnswer, matches: Sequence[TimelineEntry | None]
    ) -> Sequence[CorrectionText]:
        """Prefer its vote, with which the form's labels are known."""
        for match in matches:
            if match and match.changes:
                return match.changes
        changes = self._describe_changes(answer.details.changed or {})
        return changes or _describe_logged_corrections(answer, self._formats)


def _read_times(outcome: Outcome, name: str) -> list[datetime]:
    try:
        return _TIMES.validate_python(outcome.get(name, ()))
    except ValidationError:
        return []


def _list_reminders(request: StoredRequest, outcome: Outcome) -> list[TimelineEntry]:
    times = request.state.reminded_at if request.state else _read_times(outcome, "reminded_at")
    if len(times) > _MAX_SEPARATE_REMINDERS:
        return [TimelineEntry(times[-1], "Airflow", f"sent {len(times)} reminders", earlier_times=times[:-1])]
    return [TimelineEntry(sent_at, "Airflow", "sent a reminder") for sent_at in times]


def _list_escalations(request: StoredRequest, outcome: Outcome) -> list[TimelineEntry]:
    state = request.state
    if state is None:
        times = _read_times(outcome, "escalated_at")
    elif request.is_pending:
        times = list_escalation_times(state, compute_escalation_level(state, datetime.now(UTC)))
    else:
        times = list_escalation_times(state, state.level)
    return [TimelineEntry(due_at, "The request", "was escalated") for due_at in times]


def _list_task_endings(request: StoredRequest, recorded: RecordedRequest) -> list[TimelineEntry]:
    """Return the endings that no user has caused. Airflow's defaults are listed with the answers."""
    row = request.record.row
    earlier_timeouts = recorded.earlier_timeouts
    entries = []
    for log_entry in recorded.filter_entries(kinds.Outcome):
        details = log_entry.details
        if details.ti_id != request.record.ti_id or log_entry in earlier_timeouts:
            continue
        if details.timedout and not (row and row.responded_at):
            entries.append(TimelineEntry(log_entry.logged_at, "The request", "timed out"))
        elif details.outcome == "superseded":
            entries.append(TimelineEntry(log_entry.logged_at, "The request", "was superseded by a newer one"))
    return entries[-1:]


def _list_earlier_timeouts(recorded: RecordedRequest, formats: Formats) -> list[TimelineEntry]:
    """Return each timeout of an earlier question, with that question."""
    entries = []
    for log_entry in recorded.earlier_timeouts:
        entry = TimelineEntry(log_entry.logged_at, "The request", "timed out")
        if options := log_entry.details.chosen_options:
            entry = replace(entry, user="The timeout default", action=describe_choice(options))
        question = _describe_question(log_entry.details, formats, shows_input=False)
        entries.append(replace(entry, question=question))
    return entries


def _list_unsaved_answers(log_entries: Sequence[AnyLogEntry], attempt_ids: set[str]) -> list[TimelineEntry]:
    """Return the last try of each user who is waiting or was turned away."""
    current_entries = [log_entry for log_entry in log_entries if log_entry.details.ti_id in attempt_ids]
    is_withdrawn = bool(audit_log.filter_by_kind(current_entries, kinds.Withdrawn))
    entries = {}
    for ticket in find_unanswered_tickets(current_entries):
        is_withdrawal = ticket.details.key == WITHDRAWAL_KEY
        if is_withdrawal and is_withdrawn:
            continue
        action = "tried to withdraw the request" if is_withdrawal else "tried to answer"
        sent_at = ticket.details.arrived_at or ticket.logged_at
        entries[ticket.owner, action] = TimelineEntry(sent_at, ticket.owner or "", action, notes=[_NOT_SAVED])
    return list(entries.values())


class _AnswerAnnotator:
    """Says whether the answers in the audit log still count for a request."""

    def __init__(self, request: StoredRequest, log_entries: Sequence[AnyLogEntry]) -> None:
        record = request.record
        self._request = request
        closings = audit_log.filter_by_kind(log_entries, kinds.Closing)
        self._own_closings = [entry.details for entry in closings if entry.try_number == record.try_number]
        self.current_attempt_ids = {record.ti_id}
        if record.try_number > 1:
            self.current_attempt_ids = {attempt.id for attempt in attempts.read_attempts(record).current}
        self._has_asked = request.state is not None or any(
            log_entry.try_number == record.try_number for log_entry in log_entries
        )

    def is_current_vote(self, answer: RecordedAnswer) -> bool:
        """Return whether an entry is a vote that was cast since the last clear."""
        return answer.details.is_vote and answer.details.ti_id in self.current_attempt_ids

    def is_void(self, answer: RecordedAnswer, match: TimelineEntry | None) -> bool:
        """Return whether an answer no longer counts.

        :param match: The same answer in the request's state or outcome.
        """
        if match and match.is_void:
            return True
        if answer.effect is not None:
            return answer.counted is False
        # A pending request has dropped a vote that was replaced or invalid.
        return self._request.status is RequestStatus.OPEN and self.is_current_vote(answer) and not match

    def list_notes(self, answer: RecordedAnswer, match: TimelineEntry | None) -> list[str]:
        """Return the notes for an answer.

        :param match: The same answer in the request's state or outcome.
        """
        notes = list(match.notes) if match else []
        if self.is_void(answer, match) and not notes:
            notes.append(_explain_void_answer(answer))
        attempt = self._request.record.try_number
        if not answer.entry.try_number or answer.entry.try_number >= attempt:
            return notes
        if notes:
            return [*notes, f"attempt {answer.entry.try_number}"]
        notes.append(f"attempt {answer.entry.try_number}")
        if match or self._is_in_own_outcome(answer) or self._is_replayed(answer):
            notes.append(f"counted in attempt {attempt}")
        elif self._has_asked:
            notes.append(f"asked again in attempt {attempt}")
        return notes

    def _is_replayed(self, answer: RecordedAnswer) -> bool:
        """Return whether this attempt has reused the answer to an earlier call of ``ask()``."""
        call = answer.details.recovery
        if call is None or not call.call_name or answer.details.ti_id not in self.current_attempt_ids:
            return False
        if self._request.is_pending and call.question_number >= self._request.question_number:
            return False
        return answer.counted is True

    def _is_in_own_outcome(self, answer: RecordedAnswer) -> bool:
        """Return whether this attempt has closed with an answer. Another may have, and failed afterwards."""
        if answer.effect is None or answer.details.ti_id not in self.current_attempt_ids:
            return False
        for closing in self._own_closings:
            if closing.voters is None:  # Early releases did not record them.
                return True
            if any(effects.find_vote_entry(voter, [answer.entry]) for voter in closing.voters):
                return True
        return False


def describe_logged_action(log_entry: AnyLogEntry) -> str:
    """Describe what the user of an audit log entry did."""
    match log_entry.details:
        case kinds.Answer(requests_changes=True):
            return REQUESTED_CHANGES
        case kinds.Answer(chosen_options=options):
            return describe_choice(options or ())
        case kinds.AirflowAnswer(chosen_options=options):
            return f"sent the answer {', '.join(options)}" if options else "sent an answer"
        case kinds.Withdrawn():
            return "withdrew the request"
        case kinds.AskedAgain():
            return "asked again"
        case kinds.Marked():
            return "marked this as successful"
        case kinds.Reassigned(delegator=delegator, receiver=receiver):
            return "took back the reassignment" if receiver == delegator else "reassigned"
        case kinds.Unreadable():
            return "left an entry that cannot be read"
    return ""


def convert_log_entry(log_entry: AnyLogEntry) -> TimelineEntry:
    """Convert an audit log entry."""
    entry = TimelineEntry(log_entry.logged_at, log_entry.owner or "", describe_logged_action(log_entry))
    match log_entry.details:
        case kinds.Answer() as answer:
            return _add_answer_details(entry, answer, answered_at=answer.responded_at or log_entry.logged_at)
        case kinds.Withdrawn(note=note):
            return replace(entry, comment=note)
        case kinds.Reassigned(note=note, delegator=delegator, receiver=receiver):
            preposition = "for" if receiver == delegator else "from"
            origin = [] if delegator == entry.user else [(preposition, str(delegator))]
            target = [] if receiver == delegator else [("to", str(receiver))]
            return replace(entry, comment=note, other_users=[*origin, *target])
        case kinds.Unreadable(problem=problem):
            return replace(entry, notes=[f"audit log entry {log_entry.id}", problem])
    return entry


def _add_answer_details(entry: TimelineEntry, answer: kinds.Answer, answered_at: datetime) -> TimelineEntry:
    sent_at = None
    if answer.arrived_at is not None and answered_at - answer.arrived_at > _NOTICEABLE_DELAY:
        sent_at = answer.arrived_at
    kept_totals = " and ".join(map(format_total_name, answer.kept_totals))
    return TimelineEntry(
        answered_at,
        entry.user,
        f"{entry.action} with {kept_totals} unchanged" if kept_totals else entry.action,
        comment=answer.comment or None,
        notes=[f"via {channels.describe_channel(answer.channel)}"] if answer.channel else [],
        other_users=[("for", answer.on_behalf_of.name)] if answer.on_behalf_of else [],
        sent_at=sent_at,
        options=answer.chosen_options,
    )


def _iter_other_events(log_entries: Sequence[AnyLogEntry], *, is_logged_in: bool) -> Iterator[TimelineEntry]:
    """Yield withdrawals and marks. Only logged-in users see the other events that are no answers."""
    for log_entry in log_entries:
        is_public = isinstance(log_entry.details, kinds.Withdrawn | kinds.Marked)
        needs_login = isinstance(log_entry.details, kinds.Reassigned | kinds.Unreadable | kinds.AirflowAnswer)
        if is_public or (is_logged_in and needs_login):
            yield convert_log_entry(log_entry)


def _sort_by_time(entries: list[TimelineEntry]) -> list[TimelineEntry]:
    """Return the entries from the oldest to the newest."""
    return sorted(entries, key=lambda entry: entry.at or datetime.now(UTC))


def _pop_match(entries: list[TimelineEntry], log_entry: LogEntry[kinds.Answer]) -> TimelineEntry | None:
    for index, entry in enumerate(entries):
        if entry.matches_log_entry(log_entry):
            return entries.pop(index)
    return None


def _list_visible_answers(request: StoredRequest, describe_changes: ChangeDescriber) -> list[TimelineEntry]:
    """Return the answers in the request's state and in its HITL row."""
    state = request.state
    row = request.record.row
    entries = list[TimelineEntry]()
    if state is not None:
        entries += _convert_stored_votes({"earlier": state.earlier, "votes": state.votes}, describe_changes)
        for refusal in state.refused:
            name = refusal.respondent.name if refusal.respondent else "A user"
            reasons = describe_reasons(state.question.form, refusal.reasons)
            entries.append(
                TimelineEntry(
                    refusal.at, name, "sent an answer that was not accepted", reasons, is_invalid=True
                )
            )
    if row and row.responded_at and request.status is not RequestStatus.NOT_ASKED:
        before = get_default_values(request.question.form)
        comment = extract_comment(row.params_input)
        form = request.question.form  # A field without a default is not in *before*.
        changed_fields = {
            name: (before.get(name), value) for name, value in row.params_input.items() if name in form
        }
        changes = [] if REJECT in row.chosen_options else describe_changes(changed_fields)
        name = (row.responded_by or {}).get("name") or "The timeout default"
        entries.append(
            TimelineEntry(
                row.responded_at,
                name,
                describe_choice(row.chosen_options),
                comment,
                changes,
                options=row.chosen_options,
                user_id=(row.responded_by or {}).get("id"),
            )
        )
    return entries


def _convert_stored_votes(outcome: Outcome, describe_changes: ChangeDescriber) -> Iterator[TimelineEntry]:
    votes = [Vote.model_validate(vote) for vote in outcome.get("votes") or ()]
    if not votes and outcome.get("answer"):
        votes = [Vote.model_validate(outcome["answer"])]
    rejecting_users = [vote.respondent for vote in votes if not vote.approved]
    for vote in map(Vote.model_validate, outcome.get("earlier") or ()):
        is_replaced = vote.approved and vote.changed and vote.respondent in rejecting_users
        note = NOT_COUNTED if is_replaced else ASKED_AGAIN
        yield replace(_convert_vote(vote, describe_changes), notes=[note], is_void=True)
    for vote in votes:
        yield _convert_vote(vote, describe_changes)


def _convert_vote(vote: Vote, describe_changes: ChangeDescriber) -> TimelineEntry:
    name = vote.respondent.name if vote.respondent else ""
    return TimelineEntry(
        vote.responded_at,
        name,
        describe_choice(vote.chosen_options),
        comment=vote.comment,
        changes=describe_changes(vote.changed),
        other_users=[("for", vote.on_behalf_of.name)] if vote.on_behalf_of else [],
        options=vote.chosen_options,
    )


def _find_table(
    request: StoredRequest, log_entries: Sequence[AnyLogEntry], outcome: Outcome
) -> ShownTable | None:
    if request.state:
        return request.state.table
    for log_entry in audit_log.filter_by_kind(log_entries, kinds.AboutRequest):
        details = log_entry.details
        if details.ti_id == request.record.ti_id and details.question and details.question.table:
            return snapshots.to_shown_table(details.question.table)
    table_fields = (outcome.get("result") or {}).get("table")
    return ShownTable.model_validate(table_fields) if table_fields else None


def _build_change_describer(
    request: StoredRequest, log_entries: Sequence[AnyLogEntry], outcome: Outcome, formats: Formats
) -> ChangeDescriber:
    """Return a function that describes corrections. It reads the request's table once, if it needs it."""
    table = _find_table(request, log_entries, outcome)
    read_table = functools.cache(lambda: load_table(request.record, table) if table else None)
    form = request.question.form if request.record.row else {}
    redact = request.build_masker()

    def describe_changes(changed_fields: Mapping[str, Any]) -> list[CorrectionText]:
        before = {name: pair[0] for name, pair in changed_fields.items()}
        after = {name: pair[1] for name, pair in changed_fields.items()}
        old_patch = Patch.from_form_values(before)
        new_patch = Patch.from_form_values(after)
        form_values = {name: value for name, value in before.items() if not (table and name in PATCH_FIELDS)}
        changes = display.format_changes(form, form_values, after, formats, redact)
        if old_patch != new_patch and (rows := read_table()):
            changes += [
                mask_correction(correction, redact).format_change(formats)
                for correction in rows.review.compare_patches(old_patch, new_patch)
            ]
        return changes

    return describe_changes
