"""Work out whether each answer counted, and which decision released the values of its request.

The audit log is only appended to, so this is read from the later entries of the same task instance.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, inbox, records
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff.hitl.export import DecisionKind
from airflow_handoff.hitl.presentation.status import classify_answer
from airflow_handoff.hitl.question import APPROVE, APPROVED_OUTCOMES
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

_CLOSING_EVENTS = (Event.OUTCOME, Event.WITHDRAWN, Event.MARKED)
#: The events that can be decisions.
EVENTS = (Event.ANSWER, *_CLOSING_EVENTS)
_RELEASING_OUTCOMES = (*APPROVED_OUTCOMES, "answered", "answered_by_rule", "branched")
#: Airflow 3.1 passes times to tasks as floating-point numbers.
_TIME_TOLERANCE = timedelta(milliseconds=1)
AnswerEntry = LogEntry[entries.Answer]
ClosingEntry = LogEntry[entries.Closing]


class Effect(NamedTuple):
    """Whether a decision counted, and its request's outcome. ``None`` means unknown.

    :param released: For a decision that released values, the closing entry. It has the task's recalculations
        and exact digits.
    :param is_last_counted: Whether no later answer counted.
    :param voter: For an outcome, the deciding answer, if that has no entry of its own.
    """

    counted: bool | None = None
    outcome: str | None = None
    released: entries.Closing | None = None
    is_last_counted: bool = True
    voter: entries.Voter | None = None


_CANCELLED = Effect(counted=False, outcome="cancelled")


def classify_decision(details: entries.Details) -> DecisionKind | None:
    """Classify an entry. Return ``None`` for an outcome that follows from an entry of a user."""
    match details:
        case entries.Answer():
            return "answer"
        case entries.Outcome(timedout=True):
            return "timeout"
        case entries.Outcome(outcome="superseded"):
            return "superseded"
        case entries.Outcome(outcome="refused"):
            return "refused"
        case entries.Outcome(outcome=str(outcome)) if outcome.endswith("_by_rule"):
            return "rule"
        case entries.Withdrawn():
            return "withdrawal"
        case entries.Marked():
            return "mark_success"
        case entries.AirflowAnswer():
            return "unconfirmed"
        case entries.Unreadable():
            return "unreadable"
    return None


def is_final_answer(answer: entries.Answer) -> bool:
    """Return whether an answer is known to have no outcome of its own. Early releases do not say."""
    return "expects_outcome" in answer.model_fields_set and not answer.awaits_outcome


def _get_outcome(closing: entries.Closing) -> str | None:
    if isinstance(closing, entries.Outcome):
        return closing.outcome
    if isinstance(closing, entries.Withdrawn):
        return "withdrawn"
    return "marked_success"


def _is_provisional(closing: entries.Closing, answers: Iterable[AnswerEntry]) -> bool:
    """Return whether an outcome releases values that are discarded if its task then fails."""
    if _get_outcome(closing) not in _RELEASING_OUTCOMES:
        return False
    questions = (closing.question, *(entry.details.question for entry in answers))
    return classify_decision(closing) is not None or any(
        question and question.has_result for question in questions
    )


class _TaskReplay:
    """Replays the entries of one task instance in order, and adds their effects to *effects* by entry ID."""

    def __init__(self, effects: dict[int, Effect]) -> None:
        self._effects = effects
        self._answers: list[AnswerEntry] = []
        #: By attempt, the answers whose request is not closed yet.
        self._undecided_answers: defaultdict[str | None, list[AnswerEntry]] = defaultdict(list)
        #: By attempt, the outcome that stands unless the attempt fails, with its answers.
        self._provisional_outcomes: dict[str, tuple[ClosingEntry, list[AnswerEntry]]] = {}
        #: The answers that have decided each other outcome. A retry may ask their question again.
        self._repeatable_outcomes: list[list[AnswerEntry]] = []
        #: The attempts of the request of each retry.
        self._earlier_attempts: dict[str | None, Sequence[str]] = {}
        #: The votes without an entry for which an outcome stands in.
        self._unrecorded_voters: dict[int, entries.Voter] = {}

    def apply_entry(self, entry: AnyLogEntry) -> None:
        details = entry.details
        if isinstance(details, entries.AboutRequest):
            self._note_retry(details)
        if isinstance(details, entries.Answer):
            (answer,) = audit_log.filter_by_kind([entry], entries.Answer)
            self._answers.append(answer)
            self._undecided_answers[details.ti_id].append(answer)
        elif isinstance(details, entries.AboutRequest):
            for ti_id in details.attempts:
                if ti_id != details.ti_id:
                    self.undo_outcome(ti_id)
            for closing in audit_log.filter_by_kind([entry], entries.Closing):
                self._close_request(closing)
        elif isinstance(details, entries.Unreadable) and entry.event in _CLOSING_EVENTS:
            for answers in self._undecided_answers.values():
                self._effects |= dict.fromkeys((answer.id for answer in answers), Effect())
            self._undecided_answers.clear()

    def _note_retry(self, details: entries.AboutRequest) -> None:
        """Reopen the answers of earlier attempts whose question an entry is about."""
        if details.attempts:
            self._earlier_attempts[details.ti_id] = [
                ti_id for ti_id in details.attempts if ti_id != details.ti_id
            ]
        if isinstance(details, entries.Marked | entries.Withdrawn):
            return
        recovery = details.recovery if isinstance(details, entries.Decision) else None
        self.reopen_answers(details.ti_id, recovery.question_number if recovery else None)

    def reopen_answers(self, retry_id: str | None, question_number: int | None) -> None:
        """Discard the effects of the earlier attempts' answers, because a retry has asked again.

        :param question_number: The call of ``ask()`` that is open, if it is known. Earlier calls stand.
        """
        earlier_ids = self._earlier_attempts.get(retry_id, ())
        for answers in list(self._repeatable_outcomes):
            details = answers[-1].details
            call = details.recovery if details.recovery and details.recovery.call_name else None
            is_replayed = call is not None and (
                question_number is None or call.question_number < question_number
            )
            if details.ti_id in earlier_ids and not is_replayed:
                self._repeatable_outcomes.remove(answers)
                self._undecided_answers[details.ti_id] += answers
                for answer in answers:
                    del self._effects[answer.id]

    @property
    def retries_to_check(self) -> list[str]:
        """The retries whose pending question may replace one that an earlier attempt has answered."""
        answered_ids = {answers[-1].details.ti_id for answers in self._repeatable_outcomes}
        return [
            ti_id
            for ti_id, earlier_ids in self._earlier_attempts.items()
            if ti_id and not answered_ids.isdisjoint(earlier_ids)
        ]

    @property
    def provisional_entries(self) -> list[ClosingEntry]:
        """The outcomes that stand unless their attempt has failed."""
        return [closing for closing, _ in self._provisional_outcomes.values()]

    def undo_outcome(self, ti_id: str) -> None:
        """Undo the outcome of an attempt that failed afterwards, and so passed nothing downstream."""
        if ti_id not in self._provisional_outcomes:
            return
        closing, answers = self._provisional_outcomes.pop(ti_id)
        self._effects[closing.id] = _CANCELLED
        self._unrecorded_voters.pop(closing.id, None)
        self._undecided_answers[ti_id] += answers
        for answer in answers:
            del self._effects[answer.id]

    def _close_request(self, entry: ClosingEntry) -> None:
        closing = entry.details
        ids = closing.attempts
        if not ids and closing.ti_id:
            ids = [closing.ti_id]
        answers = [answer for ti_id in ids for answer in self._undecided_answers.pop(ti_id, ())]
        outcome = _get_outcome(closing)
        is_callback = isinstance(closing, entries.Outcome) and closing.kind == "callback"
        released = closing if outcome in _RELEASING_OUTCOMES else None
        if classify_decision(closing) is not None:
            self._effects[entry.id] = Effect(counted=True, outcome=outcome, released=released)
            released = None
        elif is_callback:
            released = None
        elif voter := self._find_unrecorded_voter(closing):
            self._effects[entry.id] = Effect(counted=True, outcome=outcome, released=released, voter=voter)
            self._unrecorded_voters[entry.id] = voter
        self._record_answer_effects(
            answers, closing, released, is_final=entry.id not in self._unrecorded_voters
        )
        if isinstance(closing, entries.Marked):
            # Downstream tasks now get what the failed attempt has pushed.
            self._provisional_outcomes.pop(closing.ti_id or "", None)
        elif closing.ti_id and _is_provisional(closing, answers):
            self._provisional_outcomes[closing.ti_id] = entry, answers
        elif answers and classify_decision(closing) is None and not is_callback:
            self._repeatable_outcomes.append(answers)

    def _record_answer_effects(
        self,
        answers: Sequence[AnswerEntry],
        closing: entries.Closing,
        released: entries.Closing | None,
        *,
        is_final: bool,
    ) -> None:
        """Record the effects of a request's answers.

        :param is_final: Whether the deciding answer is among them.
        """
        counted_ids = _find_vote_entry_ids(closing.voters or (), answers)
        agreeing_ids = _find_vote_entry_ids(_list_agreeing_voters(closing), answers)
        last_id = next((entry.id for entry in reversed(answers) if entry.id in agreeing_ids), None)
        outcome = _get_outcome(closing)
        for entry in answers:
            self._effects[entry.id] = Effect(
                counted=None if closing.voters is None else entry.id in counted_ids,
                outcome=outcome,
                released=released if entry.id in agreeing_ids else None,
                is_last_counted=is_final and entry.id == last_id,
            )

    def _find_unrecorded_voter(self, closing: entries.Closing) -> entries.Voter | None:
        """Return the deciding answer if it bypassed the plugin, or its entry is lost."""
        agreeing_voters = _list_agreeing_voters(closing)
        if not agreeing_voters or _get_outcome(closing) == "withdrawn":
            return None
        voter = agreeing_voters[-1]
        is_known = voter in self._unrecorded_voters.values() or any(
            _is_voters_entry(voter, entry) for entry in self._answers
        )
        return None if is_known else voter


def _list_agreeing_voters(closing: entries.Closing) -> list[entries.Voter]:
    """Return the votes for the outcome. With a quorum, the last vote may be an outvoted rejection."""
    is_approved = _get_outcome(closing) == "approved"
    return [voter for voter in closing.voters or () if not is_approved or voter.options == [APPROVE]]


def find_vote_entry(voter: entries.Voter, answers: Sequence[AnswerEntry]) -> AnswerEntry | None:
    """Return the entry of a counted vote. Older outcomes lack its time, and it is then the user's last."""
    for entry in reversed(answers):
        if entry.details.chosen_options == voter.options and _is_voters_entry(voter, entry):
            return entry
    return None


def _find_vote_entry_ids(voters: Iterable[entries.Voter], answers: Sequence[AnswerEntry]) -> set[int]:
    return {entry.id for voter in voters if (entry := find_vote_entry(voter, answers))}


def _is_voters_entry(voter: entries.Voter, entry: AnswerEntry) -> bool:
    if voter.at is None:
        return reading.get_respondent(entry).name == voter.name
    return abs(_get_answer_time(entry) - voter.at) < _TIME_TOLERANCE


def _get_answer_time(entry: AnswerEntry) -> datetime:
    return entry.details.responded_at or entry.logged_at


def compute_closed_effects(log_entries: Iterable[AnyLogEntry]) -> dict[int, Effect]:
    """Return the effect of each decision whose request is closed by one of *log_entries*, by entry ID."""
    effects: dict[int, Effect] = {}
    _replay_entries(log_entries, effects)
    return effects


def _replay_entries(
    log_entries: Iterable[AnyLogEntry], effects: dict[int, Effect]
) -> dict[audit_log.TaskColumns, _TaskReplay]:
    tasks: defaultdict[audit_log.TaskColumns, _TaskReplay] = defaultdict(lambda: _TaskReplay(effects))
    for entry in log_entries:
        tasks[entry.task].apply_entry(entry)
    return tasks


def read_effects(log_entries: Sequence[AnyLogEntry]) -> dict[int, Effect]:
    """Return the effect of every decision in *log_entries*. Blocks on the database.

    Most requests close on the same page, and their other entries need not be read.
    """
    effects = compute_closed_effects(log_entries)
    incomplete_tasks = set()
    for entry in log_entries:
        effect = effects.get(entry.id)
        lacks_outcome = effect is None and entry.event == Event.ANSWER
        lacks_deciding_answer = effect is not None and effect.voter is not None
        if lacks_outcome or lacks_deciding_answer:
            incomplete_tasks.add(entry.task)
    closings = audit_log.filter_by_kind(log_entries, entries.Closing)
    releasing_tasks = {
        entry.task for entry in closings if _get_outcome(entry.details) in (*_RELEASING_OUTCOMES, "rejected")
    }
    incomplete_tasks |= audit_log.find_retried_tasks(
        releasing_tasks - incomplete_tasks, (Event.REQUESTED, *_CLOSING_EVENTS)
    )
    related_entries = audit_log.read_task_entries(incomplete_tasks, (Event.REQUESTED, *EVENTS))
    complete_entries = [entry for entry in log_entries if entry.task not in incomplete_tasks]
    return resolve_effects(complete_entries + related_entries)


def resolve_effects(log_entries: Sequence[AnyLogEntry]) -> dict[int, Effect]:
    """Like :func:`read_effects`, given all entries of the task instances."""
    effects: dict[int, Effect] = {}
    tasks = _replay_entries(log_entries, effects)
    provisional = {entry.id: entry for task in tasks.values() for entry in task.provisional_entries}
    for entry_id in audit_log.find_entries_before_failure(list(provisional.values())):
        closing = provisional[entry_id]
        tasks[closing.task].undo_outcome(closing.details.ti_id or "")
    _reopen_pending_calls(tasks.values())
    answers = [
        entry for entry in audit_log.filter_by_kind(log_entries, entries.Answer) if entry.id not in effects
    ]
    # An outcome is recorded only if the worker reaches the plugin, which then also recorded the request.
    recorded_attempts = {entry.details.ti_id for entry in log_entries if entry.event == Event.REQUESTED}
    records_by_attempt = inbox.load_records(
        list({entry.details.ti_id for entry in answers if entry.details.ti_id})
    )
    for entry in answers:
        ti_id = entry.details.ti_id or ""
        effects[entry.id] = _infer_effect_without_outcome(
            entry, records_by_attempt.get(ti_id), is_watched=ti_id in recorded_attempts
        )
    return effects


def _reopen_pending_calls(tasks: Iterable[_TaskReplay]) -> None:
    """Apply the questions that retries have open. Their entries do not say which call of ``ask()`` it is."""
    task_by_retry = {ti_id: task for task in tasks for ti_id in task.retries_to_check}
    for ti_id, record in inbox.load_records(list(task_by_retry)).items():
        request = StoredRequest.from_record_ignoring_errors(record)
        if request.is_pending and request.state is not None:
            task_by_retry[ti_id].reopen_answers(ti_id, request.question_number)


def _infer_effect_without_outcome(
    entry: AnswerEntry, record: records.RequestRecord | None, *, is_watched: bool
) -> Effect:
    """Return the effect of an answer to a request that is pending, or was cleared, failed or deleted.

    Programs and early releases record no outcome, so its absence means nothing for them.
    """
    awaits_outcome = entry.details.awaits_outcome
    if record is None and awaits_outcome:
        record = _read_retry_attempt(entry)
    if record is not None:
        request = StoredRequest.from_record_ignoring_errors(record).copy_with_vote_counted()
        if request.status is not RequestStatus.OVER and (awaits_outcome or request.state):
            return Effect(_is_vote_counted(entry, request), "pending")
    if awaits_outcome and is_watched:
        return _CANCELLED
    if not is_watched and is_final_answer(entry.details):
        return Effect(counted=True, outcome=classify_answer(entry.details.chosen_options or ()))
    return Effect()


def _read_retry_attempt(entry: AnswerEntry) -> records.RequestRecord | None:
    """Return the attempt that took over an answer after a retry."""
    record = records.read_request(*entry.task_key._replace(iteration=entry.iteration))
    if record is None:
        return None
    attempt_ids = {attempt.id for attempt in attempts.read_attempts(record).current}
    if entry.details.ti_id in attempt_ids:
        return record
    return None


def _is_other_question(entry: AnswerEntry, request: StoredRequest) -> bool:
    """Return whether a retry asks something else in the place of the question that was answered."""
    answer = entry.details
    if answer.recovery is None or answer.ti_id == request.record.ti_id:
        return False
    return answer.recovery.question_number >= request.question_number


def _is_vote_counted(entry: AnswerEntry, request: StoredRequest) -> bool | None:
    """Return whether a pending request has this vote, or ``None`` while its task is counting."""
    state = request.state
    is_asked_again = request.status is RequestStatus.OPEN and _is_other_question(entry, request)
    if state is None or state.policy is None or state.kind != "approval":
        return False if is_asked_again else None
    if request.status is RequestStatus.BUSY or (request.record.row and request.record.row.responded_at):
        return None
    answered_at = _get_answer_time(entry)
    return any(
        vote.responded_at and abs(vote.responded_at - answered_at) < _TIME_TOLERANCE for vote in state.votes
    )
