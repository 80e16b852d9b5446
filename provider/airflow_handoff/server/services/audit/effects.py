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
from airflow_handoff._store.audit_log import Line, LogEntry
from airflow_handoff.hitl.export import DecisionKind
from airflow_handoff.hitl.question import APPROVE, APPROVED
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

_CLOSING = (Event.OUTCOME, Event.WITHDRAWN, Event.MARKED)
#: The events that can be decisions.
EVENTS = (Event.ANSWER, *_CLOSING)
_RELEASING = (*APPROVED, "answered", "answered_by_rule", "branched")
#: Airflow 3.1 passes times to tasks as floating-point numbers.
_ROUNDING = timedelta(milliseconds=1)
AnswerLine = LogEntry[entries.Answer]
ClosingLine = LogEntry[entries.Closing]


class Effect(NamedTuple):
    """Whether a decision counted, and its request's outcome. ``None`` means unknown.

    :param released: For a decision that released values, the closing entry. It has the task's recalculations
        and exact digits.
    :param is_last: Whether no later answer counted.
    :param voter: For an outcome, the deciding answer, if that has no entry of its own.
    """

    counted: bool | None = None
    outcome: str | None = None
    released: entries.Closing | None = None
    is_last: bool = True
    voter: entries.Voter | None = None


_CANCELLED = Effect(False, "cancelled")


def kind_of(details: entries.Details) -> DecisionKind | None:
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
        case entries.Unreadable():
            return "unreadable"
    return None


def _outcome_of(closing: entries.Closing) -> str | None:
    if isinstance(closing, entries.Outcome):
        return closing.outcome
    if isinstance(closing, entries.Withdrawn):
        return "withdrawn"
    return "marked_success"


def _is_provisional(closing: entries.Closing, answers: Iterable[AnswerLine]) -> bool:
    """Return whether an outcome releases values that are discarded if its task then fails."""
    if _outcome_of(closing) not in _RELEASING:
        return False
    questions = (closing.question, *(entry.details.question for entry in answers))
    return kind_of(closing) is not None or any(question and question.has_result for question in questions)


class _Task:
    """Replays the entries of one task instance in order, and adds their effects to *effects* by entry ID."""

    def __init__(self, effects: dict[int, Effect]) -> None:
        self._found = effects
        self._answers: list[AnswerLine] = []
        #: By attempt, the answers whose request is not closed yet.
        self._undecided: defaultdict[str | None, list[AnswerLine]] = defaultdict(list)
        #: By attempt, the outcome that stands unless the attempt fails, with its answers.
        self._provisional: dict[str, tuple[ClosingLine, list[AnswerLine]]] = {}
        #: The votes without an entry for which an outcome stands in.
        self._listed: dict[int, entries.Voter] = {}

    def follow(self, entry: Line) -> None:
        details = entry.details
        if isinstance(details, entries.Answer):
            (answer,) = audit_log.only([entry], entries.Answer)
            self._answers.append(answer)
            self._undecided[details.ti_id].append(answer)
        elif isinstance(details, entries.AboutRequest):
            for ti_id in details.attempts:
                if ti_id != details.ti_id:
                    self.reopen(ti_id)
            for closing in audit_log.only([entry], entries.Closing):
                self._close(closing)
        elif isinstance(details, entries.Unreadable) and entry.event in _CLOSING:
            for answers in self._undecided.values():
                self._found |= dict.fromkeys((answer.id for answer in answers), Effect())
            self._undecided.clear()

    @property
    def provisional(self) -> list[ClosingLine]:
        """The outcomes that stand unless their attempt has failed."""
        return [closing for closing, _ in self._provisional.values()]

    def reopen(self, ti_id: str) -> None:
        """Undo the outcome of an attempt that failed afterwards, and so passed nothing downstream."""
        if ti_id not in self._provisional:
            return
        closing, answers = self._provisional.pop(ti_id)
        self._found[closing.id] = _CANCELLED
        self._listed.pop(closing.id, None)
        self._undecided[ti_id] += answers
        for answer in answers:
            del self._found[answer.id]

    def _close(self, entry: ClosingLine) -> None:
        closing = entry.details
        ids = closing.attempts
        if not ids and closing.ti_id:
            ids = [closing.ti_id]
        answers = [answer for ti_id in ids for answer in self._undecided.pop(ti_id, ())]
        outcome = _outcome_of(closing)
        is_callback = isinstance(closing, entries.Outcome) and closing.kind == "callback"
        released = closing if outcome in _RELEASING else None
        if kind_of(closing) is not None:
            self._found[entry.id] = Effect(True, outcome, released)
            released = None
        elif is_callback:
            released = None
        elif voter := self._unrecorded(closing):
            self._found[entry.id] = Effect(True, outcome, released, voter=voter)
            self._listed[entry.id] = voter
        self._judge(answers, closing, released, is_final=entry.id not in self._listed)
        if isinstance(closing, entries.Marked):
            # Downstream tasks now get what the failed attempt has pushed.
            self._provisional.pop(closing.ti_id or "", None)
        elif closing.ti_id and _is_provisional(closing, answers):
            self._provisional[closing.ti_id] = entry, answers

    def _judge(
        self,
        answers: Sequence[AnswerLine],
        closing: entries.Closing,
        released: entries.Closing | None,
        *,
        is_final: bool,
    ) -> None:
        """Record the effects of a request's answers.

        :param is_final: Whether the deciding answer is among them.
        """
        counted_ids = _ids_of(closing.voters or (), answers)
        agreeing_ids = _ids_of(_agreeing(closing), answers)
        last_id = next((entry.id for entry in reversed(answers) if entry.id in agreeing_ids), None)
        outcome = _outcome_of(closing)
        for entry in answers:
            self._found[entry.id] = Effect(
                counted=None if closing.voters is None else entry.id in counted_ids,
                outcome=outcome,
                released=released if entry.id in agreeing_ids else None,
                is_last=is_final and entry.id == last_id,
            )

    def _unrecorded(self, closing: entries.Closing) -> entries.Voter | None:
        """Return the deciding answer if it bypassed the plugin, or its entry is lost."""
        agreeing_voters = _agreeing(closing)
        if not agreeing_voters or _outcome_of(closing) == "withdrawn":
            return None
        voter = agreeing_voters[-1]
        is_known = voter in self._listed.values() or any(_is_by(voter, entry) for entry in self._answers)
        return None if is_known else voter


def _agreeing(closing: entries.Closing) -> list[entries.Voter]:
    """Return the votes for the outcome. With a quorum, the last vote may be an outvoted rejection."""
    is_approved = _outcome_of(closing) == "approved"
    return [voter for voter in closing.voters or () if not is_approved or voter.options == [APPROVE]]


def entry_of(voter: entries.Voter, answers: Sequence[AnswerLine]) -> AnswerLine | None:
    """Return the entry of a counted vote. Older outcomes lack its time, and it is then the user's last."""
    for entry in reversed(answers):
        if entry.details.chosen_options == voter.options and _is_by(voter, entry):
            return entry
    return None


def _ids_of(voters: Iterable[entries.Voter], answers: Sequence[AnswerLine]) -> set[int]:
    return {entry.id for voter in voters if (entry := entry_of(voter, answers))}


def _is_by(voter: entries.Voter, entry: AnswerLine) -> bool:
    if voter.at is None:
        return reading.respondent_of(entry).name == voter.name
    return abs(_answered_at(entry) - voter.at) < _ROUNDING


def _answered_at(entry: AnswerLine) -> datetime:
    return entry.details.responded_at or entry.when


def within(log_entries: Iterable[Line]) -> dict[int, Effect]:
    """Return the effect of each decision whose request is closed by one of *log_entries*, by entry ID."""
    effects: dict[int, Effect] = {}
    _follow(log_entries, effects)
    return effects


def _follow(log_entries: Iterable[Line], effects: dict[int, Effect]) -> dict[audit_log.Task, _Task]:
    tasks: defaultdict[audit_log.Task, _Task] = defaultdict(lambda: _Task(effects))
    for entry in log_entries:
        tasks[entry.task].follow(entry)
    return tasks


def read(log_entries: Sequence[Line]) -> dict[int, Effect]:
    """Return the effect of every decision in *log_entries*. Blocks on the database.

    Most requests close on the same page, and their other entries need not be read.
    """
    effects = within(log_entries)
    incomplete_tasks = set()
    for entry in log_entries:
        effect = effects.get(entry.id)
        lacks_outcome = effect is None and entry.event == Event.ANSWER
        lacks_deciding_answer = effect is not None and effect.voter is not None
        if lacks_outcome or lacks_deciding_answer:
            incomplete_tasks.add(entry.task)
    closings = audit_log.only(log_entries, entries.Closing)
    releasing_tasks = {entry.task for entry in closings if _outcome_of(entry.details) in _RELEASING}
    incomplete_tasks |= audit_log.retried(releasing_tasks - incomplete_tasks, (Event.REQUESTED, *_CLOSING))
    related_entries = audit_log.read_of_tasks(incomplete_tasks, (Event.REQUESTED, *EVENTS))
    complete_entries = [entry for entry in log_entries if entry.task not in incomplete_tasks]
    return of_tasks(complete_entries + related_entries)


def of_tasks(log_entries: Sequence[Line]) -> dict[int, Effect]:
    """Like :func:`read`, given all entries of the task instances."""
    effects: dict[int, Effect] = {}
    tasks = _follow(log_entries, effects)
    provisional = {entry.id: entry for task in tasks.values() for entry in task.provisional}
    for entry_id in audit_log.followed_by_failure(list(provisional.values())):
        closing = provisional[entry_id]
        tasks[closing.task].reopen(closing.details.ti_id or "")
    answers = [entry for entry in audit_log.only(log_entries, entries.Answer) if entry.id not in effects]
    # An outcome is recorded only if the worker reaches the plugin, which then also recorded the request.
    recorded_attempts = {entry.details.ti_id for entry in log_entries if entry.event == Event.REQUESTED}
    records_by_attempt = inbox.load(list({entry.details.ti_id for entry in answers if entry.details.ti_id}))
    for entry in answers:
        ti_id = entry.details.ti_id or ""
        effects[entry.id] = _without_outcome(
            entry, records_by_attempt.get(ti_id), is_watched=ti_id in recorded_attempts
        )
    return effects


def _without_outcome(entry: AnswerLine, record: records.RequestRecord | None, *, is_watched: bool) -> Effect:
    """Return the effect of an answer to a request that is pending, or was cleared, failed or deleted.

    Other providers, programs and early releases record no outcome, so its absence means nothing for them.
    """
    awaits_outcome = entry.details.awaits_outcome
    if record is None and awaits_outcome:
        record = _retried(entry)
    if record is not None:
        request = OpenRequest.leniently(record).once_counted()
        if request.status is not RequestStatus.OVER and (awaits_outcome or request.state):
            return Effect(_is_among(entry, request), "pending")
    if awaits_outcome and is_watched:
        return _CANCELLED
    return Effect()


def _retried(entry: AnswerLine) -> records.RequestRecord | None:
    """Return the attempt that took over an answer after a retry."""
    record = records.read_request(*entry.task_key._replace(iteration=entry.iteration))
    if record and any(attempt.id == entry.details.ti_id for attempt in attempts.read(record).current):
        return record
    return None


def _is_among(entry: AnswerLine, request: OpenRequest) -> bool | None:
    """Return whether a pending request has this vote, or ``None`` while its task is counting."""
    state = request.state
    if state is None or state.policy is None or state.kind != "approval":
        return None
    if request.status is RequestStatus.BUSY or (request.record.row and request.record.row.responded_at):
        return None
    answered_at = _answered_at(entry)
    return any(vote.responded_at and abs(vote.responded_at - answered_at) < _ROUNDING for vote in state.votes)
