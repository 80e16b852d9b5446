"""The answers in the audit log, each with its question, its round and its effect.

A request has several questions after another ``ask()``, a new round, or a retry that asks something else.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff.hitl.presentation.status import CountedAnswer
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.server.services.audit import corrected_cells, effects, reading, snapshots
from airflow_handoff.server.services.audit.effects import AnswerEntry, Effect


class RecordedAnswer(NamedTuple):
    """An answer, as the later entries show it.

    :param effect: ``None`` until an entry closes its request.
    :param has_earlier_question: Whether its question has been replaced.
    :param is_revised: Whether it is a rejection in a round that has ended with a request for a new draft.
    """

    entry: AnswerEntry
    effect: Effect | None
    has_earlier_question: bool
    is_revised: bool

    @property
    def details(self) -> entries.Answer:
        """What was recorded of it."""
        return self.entry.details

    @property
    def round(self) -> int:
        """The number of its round, or of its call of ``ask()``."""
        return get_round(self.details)

    @property
    def counted(self) -> bool | None:
        """Whether it is part of the outcome, if that is known."""
        return self.effect.counted if self.effect else None

    @property
    def reply(self) -> CountedAnswer:
        """The answer as an ending names it."""
        details = self.details
        delegator = details.on_behalf_of.name if details.on_behalf_of else None
        name = reading.get_respondent(self.entry).name
        return CountedAnswer(name, tuple(details.chosen_options or ()), details.responded_at, delegator)


def list_answers(log_entries: Sequence[AnyLogEntry], pending_round: int | None) -> list[RecordedAnswer]:
    """Return the answers among the entries of a task instance, oldest first.

    :param pending_round: That of the pending request, because a new round has no entry.
    """
    answers = audit_log.filter_by_kind(log_entries, entries.Answer)
    effects_by_id = effects.compute_closed_effects(log_entries)
    earlier_ids = _find_answers_to_earlier_questions(log_entries, pending_round)
    revised_ids = _find_revised_rejections(answers)
    return [
        RecordedAnswer(entry, effects_by_id.get(entry.id), entry.id in earlier_ids, entry.id in revised_ids)
        for entry in answers
    ]


def get_round(details: entries.Decision) -> int:
    """Return the number of a decision's round, or of its call of ``ask()``."""
    return details.recovery.question_number if details.recovery else 1


def _find_revised_rejections(answers: Sequence[AnswerEntry]) -> set[int]:
    round_by_rejection = {}
    rounds_with_requests = set()
    ended_rounds = set()
    last_round = 1
    for entry in answers:
        answer = entry.details
        if answer.recovery is None or not answer.is_vote:
            continue
        last_round = answer.recovery.question_number
        if answer.chosen_options == [REJECT]:
            round_by_rejection[entry.id] = last_round
        if answer.requests_changes:
            rounds_with_requests.add(last_round)
        if answer.recovery.rejects:
            ended_rounds.add(last_round)
    # Before 0.10, only a vote in a later round shows that a rejection was not final.
    revised_rounds = (ended_rounds & rounds_with_requests) | set(range(1, last_round))
    return {entry_id for entry_id, number in round_by_rejection.items() if number in revised_rounds}


def _find_answers_to_earlier_questions(
    log_entries: Sequence[AnyLogEntry], pending_round: int | None
) -> set[int]:
    earlier_ids: set[int] = set()
    current_ids: set[int] = set()
    last_answer: entries.Answer | None = None
    for entry in audit_log.filter_by_kind(log_entries, entries.AboutRequest):
        details = entry.details
        if last_answer is not None and _has_other_question(details, last_answer):
            earlier_ids |= current_ids
            current_ids = set()
            last_answer = None
        if isinstance(details, entries.Answer):
            current_ids.add(entry.id)
            last_answer = details
    if last_answer and last_answer.recovery and pending_round not in (None, get_round(last_answer)):
        return earlier_ids | current_ids
    return earlier_ids


def _has_other_question(later: entries.AboutRequest, answer: entries.Answer) -> bool:
    """Return whether an entry is about another question than an answer before it."""
    if later.question is None or answer.question is None or answer.is_callback:
        return False
    if later.question.subject != answer.question.subject:
        return True
    is_retry = later.ti_id != answer.ti_id
    if isinstance(later, entries.Requested):
        # Its body is that of the HITL row, which can also have the result and the votes.
        return not is_retry or snapshots.get_description(answer.question) not in (later.question.body or "")
    if not isinstance(later, entries.Decision):
        return False
    if (
        later.recovery
        and answer.recovery
        and later.recovery.question_number != answer.recovery.question_number
    ):
        return True
    has_other_digest = bool(later.digest and answer.digest and later.digest != answer.digest)
    return is_retry and has_other_digest and not corrected_cells.is_correction(answer)
