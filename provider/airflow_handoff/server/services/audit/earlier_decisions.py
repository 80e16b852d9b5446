"""Summarize how a cleared request was decided. This may block on the database."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from airflow_handoff._schema import entries
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EarlierDecision,
)
from airflow_handoff.hitl.presentation.status import Ending
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.server.services.audit import corrected_cells, effects, snapshots
from airflow_handoff.server.services.audit.answers import get_round
from airflow_handoff.server.services.audit.effects import AnswerEntry
from airflow_handoff.server.services.audit.requests import RecordedRequest


def iter_decisions(request: RecordedRequest) -> Iterator[EarlierDecision]:
    """Yield the decisions of a request, oldest first. Each call of ``ask()`` has one."""
    outcomes = request.filter_entries(entries.Outcome)
    for outcome in outcomes:
        ending = request.convert_outcome(outcome.details)
        if ending.is_decision:
            yield _build_decision(request, ending, outcome)
    # The task may have failed, or have been cleared, before it could process the deciding answer.
    for answer in request.answers[-1:]:
        details = answer.details
        is_deciding = not details.is_vote or (details.recovery and details.recovery.rejects)
        if is_deciding and all(outcome.id < answer.entry.id for outcome in outcomes):
            yield _build_decision(request, Ending("answered", (answer.reply,)), answer.entry)
    if not request.is_released:
        for mark in request.filter_entries(entries.Marked):
            yield _build_decision(request, Ending("marked", by=mark.owner or ""), mark)


def _build_decision(
    request: RecordedRequest, ending: Ending, entry: LogEntry[entries.Decision]
) -> EarlierDecision:
    decision = _summarize_decision(request, ending, entry)
    answers = request.filter_entries(entries.Answer)
    is_call = any(answer.details.recovery and answer.details.recovery.call_name for answer in answers)
    if is_call:  # The other answers belong to other questions.
        answers = _list_deciding_answers(request, ending)
    digests = {entry.details.digest, *(answer.details.digest for answer in answers)}
    is_rejected = REJECT in ending.options
    opposed = _list_opposed_digests(answers) if is_rejected or decision.is_corrected else set()
    if is_rejected:
        opposed.add(entry.details.digest)
    elif ending.timedout:  # It has approved the last version, perhaps over too few rejections.
        opposed.discard(entry.details.digest)
    return decision._replace(
        is_call=is_call,
        digests=frozenset(filter(None, digests)),
        opposed_digests=frozenset(filter(None, opposed)),
    )


def _list_opposed_digests(answers: Sequence[AnswerEntry]) -> set[str | None]:
    """Return the versions of a question whose last answer has rejected or corrected them."""
    last_by_digest = {answer.details.digest: answer.details for answer in answers}
    return {
        digest
        for digest, answer in last_by_digest.items()
        if REJECT in (answer.chosen_options or ()) or corrected_cells.is_correction(answer)
    }


def _summarize_decision(
    request: RecordedRequest, ending: Ending, entry: LogEntry[entries.Decision]
) -> EarlierDecision:
    snapshot = entry.details.question or request.question
    answered_at = ending.replies[-1].at if ending.replies and not ending.timedout else None
    answers = _list_deciding_answers(request, ending)
    decision = EarlierDecision(
        ending,
        answered_at or entry.logged_at,
        snapshot.subject if snapshot else None,
        ti_id=request.ti_id,
        map_index=entry.task_key.map_index,
        question_number=get_round((answers[-1] if answers else entry).details),
    )
    if ending.options != (APPROVE,):
        return decision
    has_votes = any(answer.details.is_vote for answer in request.filter_entries(entries.Answer))
    if decision.question_number > 1 and has_votes:
        return decision._replace(is_corrected=True)  # It was revised, and is now back at its first draft.
    if snapshot is None:  # audit_snapshots is off.
        records = [answer.details.recovery for answer in answers if answer.details.recovery]
        return decision._replace(is_corrected=any(record.is_correction for record in records))
    released_table = snapshot.table if isinstance(entry.details, entries.Outcome) else None
    change_count = _count_changes(answers, released_table)
    return decision._replace(is_corrected=change_count > 0, change_count=change_count)


def _list_deciding_answers(request: RecordedRequest, ending: Ending) -> list[AnswerEntry]:
    """Return the deciding answer, or all votes of its round, because a correction outlives its vote."""
    if not ending.replies:
        return []
    reply = ending.replies[-1]
    answers = request.filter_entries(entries.Answer)
    voter = entries.Voter(name=reply.name, options=list(reply.options), at=reply.at)
    last_answer = effects.find_vote_entry(voter, answers)
    if last_answer is None:
        return []
    if not last_answer.details.is_vote:
        return [last_answer]
    return [answer.entry for answer in request.answers if answer.round == get_round(last_answer.details)]


def _count_changes(answers: Sequence[AnswerEntry], released_table: entries.StoredTable | None) -> int:
    """Count the corrected values and the excluded rows. The task has counted those of a released table."""
    places = {
        (correction.field, correction.row, correction.column)
        for answer in answers
        for correction in corrected_cells.read_corrections(answer)
    }
    if released_table is None:
        return len(places)
    table = snapshots.to_shown_table(released_table)
    return table.change_count + sum(field != (table.field or "result") for field, _, _ in places)
