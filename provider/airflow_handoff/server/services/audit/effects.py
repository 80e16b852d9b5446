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
    return "withdrawn" if isinstance(closing, entries.Withdrawn) else "marked_success"


def _is_provisional(closing: entries.Closing, answers: Iterable[AnswerLine]) -> bool:
    """Return whether an outcome releases values that are discarded if its task then fails."""
    if _outcome_of(closing) not in _RELEASING:
        return False
    questions = (closing.question, *(line.details.question for line in answers))
    return kind_of(closing) is not None or any(one and one.has_result for one in questions)


class _Task:
    """Follows the entries of one task instance in order, and adds their effects to *found*."""

    def __init__(self, found: dict[int, Effect]) -> None:
        self._found = found
        self._answers: list[AnswerLine] = []
        #: By attempt, the answers whose request is not closed yet.
        self._undecided: defaultdict[str | None, list[AnswerLine]] = defaultdict(list)
        #: By attempt, the outcome that stands unless the attempt fails, with its answers.
        self._provisional: dict[str, tuple[ClosingLine, list[AnswerLine]]] = {}
        #: The votes without an entry for which an outcome stands in.
        self._listed: dict[int, entries.Voter] = {}

    def follow(self, line: Line) -> None:
        details = line.details
        if isinstance(details, entries.Answer):
            (answer,) = audit_log.only([line], entries.Answer)
            self._answers.append(answer)
            self._undecided[details.ti_id].append(answer)
        elif isinstance(details, entries.AboutRequest):
            for ti_id in details.attempts:
                if ti_id != details.ti_id:
                    self.reopen(ti_id)
            for closing in audit_log.only([line], entries.Closing):
                self._close(closing)
        elif isinstance(details, entries.Unreadable) and line.event in _CLOSING:
            for answers in self._undecided.values():
                self._found |= dict.fromkeys((one.id for one in answers), Effect())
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

    def _close(self, line: ClosingLine) -> None:
        closing = line.details
        ids = closing.attempts or ([closing.ti_id] if closing.ti_id else [])
        answers = [answer for ti_id in ids for answer in self._undecided.pop(ti_id, ())]
        outcome = _outcome_of(closing)
        is_callback = isinstance(closing, entries.Outcome) and closing.kind == "callback"
        released = closing if outcome in _RELEASING else None
        if kind_of(closing) is not None:
            self._found[line.id] = Effect(True, outcome, released)
            released = None
        elif is_callback:
            released = None
        elif voter := self._unrecorded(closing):
            self._found[line.id] = Effect(True, outcome, released, voter=voter)
            self._listed[line.id] = voter
        self._judge(answers, closing, released, is_final=line.id not in self._listed)
        if isinstance(
            closing, entries.Marked
        ):  # Downstream tasks now get what the failed attempt has pushed.
            self._provisional.pop(closing.ti_id or "", None)
        elif closing.ti_id and _is_provisional(closing, answers):
            self._provisional[closing.ti_id] = line, answers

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
        counted = _ids_of(closing.voters or (), answers)
        agreeing = _ids_of(_agreeing(closing), answers)
        last = next((line.id for line in reversed(answers) if line.id in agreeing), None)
        outcome = _outcome_of(closing)
        for line in answers:
            self._found[line.id] = Effect(
                counted=None if closing.voters is None else line.id in counted,
                outcome=outcome,
                released=released if line.id in agreeing else None,
                is_last=is_final and line.id == last,
            )

    def _unrecorded(self, closing: entries.Closing) -> entries.Voter | None:
        """Return the deciding answer if it bypassed the plugin, or its entry is lost."""
        agreeing = _agreeing(closing)
        if not agreeing or _outcome_of(closing) == "withdrawn":
            return None
        voter = agreeing[-1]
        is_known = voter in self._listed.values() or any(_is_by(voter, line) for line in self._answers)
        return None if is_known else voter


def _agreeing(closing: entries.Closing) -> list[entries.Voter]:
    """Return the votes for the outcome. With a quorum, the last vote may be an outvoted rejection."""
    is_approved = _outcome_of(closing) == "approved"
    return [voter for voter in closing.voters or () if not is_approved or voter.options == [APPROVE]]


def entry_of(voter: entries.Voter, answers: Sequence[AnswerLine]) -> AnswerLine | None:
    """Return the entry of a counted vote. Older outcomes lack its time, and it is then the user's last."""
    found = (line for line in reversed(answers) if line.details.chosen_options == voter.options)
    return next((line for line in found if _is_by(voter, line)), None)


def _ids_of(voters: Iterable[entries.Voter], answers: Sequence[AnswerLine]) -> set[int]:
    return {line.id for voter in voters if (line := entry_of(voter, answers))}


def _is_by(voter: entries.Voter, line: AnswerLine) -> bool:
    if voter.at is None:
        return reading.respondent_of(line).name == voter.name
    return abs(_answered_at(line) - voter.at) < _ROUNDING


def _answered_at(line: AnswerLine) -> datetime:
    return line.details.responded_at or line.when


def within(lines: Iterable[Line]) -> dict[int, Effect]:
    """Return the effect of each decision whose request is closed by one of *lines*, by entry ID."""
    found: dict[int, Effect] = {}
    _follow(lines, found)
    return found


def _follow(lines: Iterable[Line], found: dict[int, Effect]) -> dict[audit_log.Task, _Task]:
    tasks: defaultdict[audit_log.Task, _Task] = defaultdict(lambda: _Task(found))
    for line in lines:
        tasks[line.task].follow(line)
    return tasks


def read(lines: Sequence[Line]) -> dict[int, Effect]:
    """Return the effect of every decision in *lines*. Blocks on the database.

    Most requests close on the same page, and their other entries need not be read.
    """
    found = within(lines)
    unsure = {
        line.task
        for line in lines
        if (line.event == Event.ANSWER and line.id not in found) or found.get(line.id, _CANCELLED).voter
    }
    closings = audit_log.only(lines, entries.Closing)
    releasing = {line.task for line in closings if _outcome_of(line.details) in _RELEASING}
    unsure |= audit_log.retried(releasing - unsure, (Event.REQUESTED, *_CLOSING))
    related = audit_log.read_of_tasks(unsure, (Event.REQUESTED, *EVENTS))
    return of_tasks([*(line for line in lines if line.task not in unsure), *related])


def of_tasks(lines: Sequence[Line]) -> dict[int, Effect]:
    """Like :func:`read`, given all entries of the task instances."""
    found: dict[int, Effect] = {}
    tasks = _follow(lines, found)
    provisional = {line.id: line for task in tasks.values() for line in task.provisional}
    for entry_id in audit_log.followed_by_failure(list(provisional.values())):
        closing = provisional[entry_id]
        tasks[closing.task].reopen(closing.details.ti_id or "")
    answers = [line for line in audit_log.only(lines, entries.Answer) if line.id not in found]
    # An outcome is recorded only if the worker reaches the plugin, which then also recorded the request.
    watched = {line.details.ti_id for line in lines if line.event == Event.REQUESTED}
    known = inbox.load(list({line.details.ti_id for line in answers if line.details.ti_id}))
    for line in answers:
        ti_id = line.details.ti_id or ""
        found[line.id] = _without_outcome(line, known.get(ti_id), is_watched=ti_id in watched)
    return found


def _without_outcome(line: AnswerLine, record: records.RequestRecord | None, *, is_watched: bool) -> Effect:
    """Return the effect of an answer to a request that is pending, or was cleared, failed or deleted.

    Other providers, programs and early releases record no outcome, so its absence means nothing for them.
    """
    awaits_outcome = line.details.awaits_outcome
    if record is None and awaits_outcome:
        record = _retried(line)
    request = OpenRequest.leniently(record).once_counted() if record else None
    if request and request.status is not RequestStatus.OVER and (awaits_outcome or request.state):
        return Effect(_is_among(line, request), "pending")
    return _CANCELLED if awaits_outcome and is_watched else Effect()


def _retried(line: AnswerLine) -> records.RequestRecord | None:
    """Return the attempt that took over an answer after a retry."""
    record = records.read_request(*line.task_key._replace(iteration=line.iteration))
    ids = [one.id for one in attempts.read(record).current] if record else []
    return record if line.details.ti_id in ids else None


def _is_among(line: AnswerLine, request: OpenRequest) -> bool | None:
    """Return whether a pending request has this vote, or ``None`` while its task is counting."""
    state = request.state
    if state is None or state.policy is None or state.kind != "approval":
        return None
    if request.status is RequestStatus.BUSY or (request.record.row and request.record.row.responded_at):
        return None
    at = _answered_at(line)
    return any(vote.responded_at and abs(vote.responded_at - at) < _ROUNDING for vote in state.votes)
