"""Which round each vote belongs to, and which votes started a round.

Votes do not record their round, and a retry restarts a round's clock. But ``verdict.py`` stores them in
order and keeps every correction, so the rejections that ended each round can be counted again.
"""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.state import RequestState


def group_votes_by_round(state: RequestState) -> list[tuple[Vote, ...]]:
    """Return the votes of each round, including those that a correction superseded."""
    if state.round == 1:
        return [(*state.earlier, *state.votes)]
    ends = _find_round_ends(state.earlier, state.required_rejections)[: state.round - 1]
    ends += [len(state.earlier)] * (state.round - 1 - len(ends))
    votes = (*state.earlier, *state.votes)
    if not any(map(_is_correction, votes[ends[-1] :])) and not _get_reopening_notice(state):
        # Nothing has superseded a vote of this round. The count can differ for a request from 0.10 or
        # earlier, which lacks a correction if its author went on to end the round.
        ends[-1] = len(state.earlier)
    return _split_votes(votes, ends)


def list_current_votes(state: RequestState) -> tuple[Vote, ...]:
    """Return the votes on this round's draft, including those that a correction superseded."""
    votes = group_votes_by_round(state)[-1]
    notice = _get_reopening_notice(state)
    reopenings = [refusal.at for refusal in state.refused if refusal.at and refusal.reasons == (notice,)]
    if not reopenings:
        return votes
    return tuple(vote for vote in votes if vote.responded_at is None or vote.responded_at > reopenings[-1])


def list_starting_rejections(state: RequestState) -> list[Vote]:
    """Return the rejections that together started this round. The last one decided."""
    if state.round == 1:
        return []
    rejections = [vote for vote in group_votes_by_round(state)[-2] if not vote.approved]
    return rejections[-state.required_rejections :]


def find_starting_vote(state: RequestState) -> Vote | None:
    """Return the rejection that started this round, or ``None`` in the first round."""
    rejections = list_starting_rejections(state)
    return rejections[-1] if rejections else None


def list_last_corrections(earlier: Sequence[Vote], votes: Sequence[Vote], round_count: int) -> list[Vote]:
    """Return the correcting votes of the last round of an outcome.

    An outcome lacks ``required_rejections``. Every value that yields its number of rounds puts the
    corrections into the same rounds, because the count restarts at each of them.
    """
    ends: list[int] = []
    for required_rejections in range(1, len(earlier) + 2):
        ends = _find_round_ends(earlier, required_rejections)
        if len(ends) < round_count:
            break
    last_round = _split_votes((*earlier, *votes), ends)[-1]
    return list(filter(_is_correction, last_round))


def _find_round_ends(earlier: Sequence[Vote], required_rejections: int) -> list[int]:
    """Return the position after each rejection that ended a round."""
    ends = []
    rejecting_users: set[Respondent] = set()
    for position, vote in enumerate(earlier, 1):
        if _is_correction(vote):  # It discards the rejections before it.
            rejecting_users.clear()
        elif not vote.approved:
            rejecting_users.add(vote.counts_for)
        if len(rejecting_users) == required_rejections:
            ends.append(position)
            rejecting_users.clear()
    return ends


def _split_votes(votes: tuple[Vote, ...], ends: Sequence[int]) -> list[tuple[Vote, ...]]:
    return [votes[start:end] for start, end in zip((0, *ends), (*ends, len(votes)), strict=True)]


def _is_correction(vote: Vote) -> bool:
    return vote.approved and bool(vote.changed)


def _get_reopening_notice(state: RequestState) -> str:
    """Return why the task has replaced the result within this round, if it has."""
    return state.result.notice.strip("*") if state.result else ""


def has_refused_answer(state: RequestState, user: Respondent) -> bool:
    """Return whether the task has not accepted the values of a user's last answer in this round."""
    refusals = [
        refusal for refusal in state.refused if refusal.respondent and refusal.respondent.is_same_as(user)
    ]
    if not refusals or state.find_vote(user) or refusals[-1].reasons == (_get_reopening_notice(state),):
        return False
    refused_at = refusals[-1].at
    own_votes = (vote for vote in state.earlier if vote.respondent and vote.respondent.is_same_as(user))
    later_events = [state.asked_at if state.round > 1 else None, *(vote.responded_at for vote in own_votes)]
    return not any(time and refused_at and refused_at < time for time in later_events)
