"""The audit log entries of the votes that started a round. Unlike a vote, an entry records its round."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.vote_rounds import find_starting_vote
from airflow_handoff.server.services.audit import effects, reading


def read_starting_entry(task_key: TaskKey, state: RequestState) -> entries.Answer | None:
    """Return the entry of the vote that started the current round. Blocks on the database."""
    vote = find_starting_vote(state)
    if vote is None or vote.respondent is None:
        return None
    answers = reading.read_entries_by_kind(task_key, entries.Answer, limit=5_000)
    voter = entries.Voter(name=vote.respondent.name, options=list(vote.chosen_options), at=vote.responded_at)
    entry = effects.find_vote_entry(voter, answers)
    return entry.details if entry else None


def has_requested_changes(record: RequestRecord) -> bool:
    """Return whether the last answer to a task has asked for a new draft. Blocks on the database."""
    answers = reading.read_entries_by_kind(record.task_key, entries.Answer, limit=5_000)
    return bool(answers) and answers[-1].details.requests_changes


def find_revised_rejections(log_entries: Sequence[AnyLogEntry]) -> set[int]:
    """Return the IDs of the rejections in each round that has ended with a request for a new draft."""
    round_by_rejection = {}
    rounds_with_requests = set()
    ended_rounds = set()
    last_round = 1
    for entry in audit_log.filter_by_kind(log_entries, entries.Answer):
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
