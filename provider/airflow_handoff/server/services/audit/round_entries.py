"""The audit log entries of the votes that started a round. Unlike a vote, an entry records its round."""

from __future__ import annotations

from airflow_handoff._schema import entries
from airflow_handoff._store.records import RequestRecord, TaskKey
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
