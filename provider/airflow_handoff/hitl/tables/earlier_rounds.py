"""The rows that approvers have excluded in earlier rounds. ``revise`` gets a result without them."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import Correction, list_patch_corrections
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.hitl.vote_rounds import group_votes_by_round


class EarlierExclusion(NamedTuple):
    """A row that was still excluded when its round ended.

    :param by: The name of the approver, if it is known.
    """

    key: str
    reason: str
    by: str | None
    round: int


def list_earlier_exclusions(state: RequestState, review: TableReview | None) -> list[EarlierExclusion]:
    """Return the latest exclusion of each row that the current draft does not propose again."""
    exclusions = {}
    for number, votes in enumerate(group_votes_by_round(state)[:-1], 1):
        last_by_key: dict[str, Correction] = {}
        for vote in votes:
            last_by_key |= {step.key: step for step in list_patch_corrections(vote) if step.column is None}
        for key, step in last_by_key.items():
            if step.action == "excluded":
                exclusions[key] = EarlierExclusion(key, step.reason or "", step.by, number)
    return [exclusion for key, exclusion in exclusions.items() if not (review and review.can_exclude(key))]
