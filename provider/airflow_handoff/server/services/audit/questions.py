"""Find the answers that were given to another question than the one that a page shows.

A request has several questions after another ``ask()``, a new round, or a retry that asks something else.
"""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff.server.services.audit import corrected_cells, snapshots


def find_answers_to_earlier_questions(
    log_entries: Sequence[AnyLogEntry], question_number: int | None = None
) -> set[int]:
    """Return the IDs of the answers whose question was replaced.

    :param log_entries: The entries of a task instance, oldest first.
    :param question_number: That of the pending request, because a new round has no entry.
    """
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
    if (
        last_answer
        and last_answer.recovery
        and question_number not in (None, last_answer.recovery.question_number)
    ):
        return earlier_ids | current_ids
    return earlier_ids


def find_earlier_timeouts(log_entries: Sequence[AnyLogEntry]) -> list[LogEntry[entries.Outcome]]:
    """Return the timeouts after which the task has asked again."""
    requests = audit_log.filter_by_kind(log_entries, entries.Requested)
    last_id = max((entry.id for entry in requests), default=0)
    outcomes = audit_log.filter_by_kind(log_entries, entries.Outcome)
    return [entry for entry in outcomes if entry.details.timedout and entry.id < last_id]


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
