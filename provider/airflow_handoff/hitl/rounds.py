"""The rounds of a request that has ``revise``, and what that function learns about them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.question import Question, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.vote_rounds import group_votes_by_round


@dataclass(frozen=True)
class ReviewComment:
    """The comment of one vote.

    :param by: The name of the voter.
    :param round: The round in which they voted, starting at 1.
    :param approved: Whether they approved that draft.
    """

    by: str
    text: str
    round: int
    approved: bool

    def __str__(self) -> str:
        return f"{self.by}: {self.text}"


@dataclass(frozen=True)
class Review:
    """The third argument of ``revise``.

    :param result: The rejected result of ``@task.approval``, with the counted corrections and the valid field
        edits of the deciding rejection. ``None`` for an ``ApprovalOperator``.
    :param question: The rejected question. Its form has the same corrections and edits.
    :param comments: The comments of all voters and rounds, oldest first.
    :param arguments: The arguments of the task's function by name, including defaults, mapped values and
        named context parameters. They are never stored. Empty for an ``ApprovalOperator``.
    """

    result: Any
    question: Question
    comments: tuple[ReviewComment, ...]
    arguments: Mapping[str, Any] = field(default_factory=dict, repr=False, hash=False)


def list_comments(state: RequestState, votes: Sequence[Vote]) -> tuple[ReviewComment, ...]:
    """Return the comments of the earlier votes, followed by those of *votes*, which belong to this round."""
    rounds = group_votes_by_round(state)
    superseded = [vote for vote in rounds[-1] if vote not in state.votes]
    rounds[-1] = (*superseded, *votes)
    return tuple(
        ReviewComment((vote.respondent or vote.counts_for).name, vote.comment, number, vote.approved)
        for number, round_votes in enumerate(rounds, 1)
        for vote in round_votes
        if vote.comment
    )
