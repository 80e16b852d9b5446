"""Decide which approvals fill the slot of a delegator instead of their own.

For example, finance is bob and cleo, and cfo is dan, who has delegated to cleo. If bob and cleo approve,
cleo stands in for dan. If she approves alone, she counts for finance, and the request waits for bob or dan.
"""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff.hitl.matching import assign_place
from airflow_handoff.hitl.policy import Rules, unfilled
from airflow_handoff.hitl.question import Respondent, Vote

#: The number of an approval or of a slot, or else a delegator.
_Node = int | Respondent


def seat_votes(rules: Rules, votes: Sequence[Vote]) -> tuple[Vote, ...]:
    """Return the votes with the stand-ins that fill the most slots, and with none that is not needed."""
    if not any(vote.delegators for vote in votes):
        return tuple(votes)
    stand_ins = _match_stand_ins(rules, votes)
    seated = [
        vote.model_copy(update={"stands_in_for": stand_ins.get(index)}) for index, vote in enumerate(votes)
    ]
    fewest_empty = _count_empty_slots(rules, seated)
    unseated = [vote.model_copy(update={"stands_in_for": None}) for vote in votes]
    if _count_empty_slots(rules, unseated) == fewest_empty:
        return tuple(unseated)
    for index in stand_ins:
        simpler = [*seated[:index], unseated[index], *seated[index + 1 :]]
        if _count_empty_slots(rules, simpler) == fewest_empty:
            seated = simpler
    return tuple(seated)


def list_seated_users(seated_votes: Sequence[Vote]) -> list[Respondent]:
    """Return the user as whom each approval counts for the groups."""
    return [vote.stands_in_for or vote.counts_for for vote in seated_votes if vote.approved]


def list_absent_delegators(rules: Rules, vote: Vote, votes: Sequence[Vote]) -> list[Respondent]:
    """Return the delegators for whom *vote* can stand in, because they have no vote and are not excluded."""
    voters = [other.counts_for for other in votes]
    return [user for user in rules.able(vote.delegators) if not user.is_one_of(voters)]


def _count_empty_slots(rules: Rules, seated_votes: Sequence[Vote]) -> int:
    return sum(unfilled(rules.groups, list_seated_users(seated_votes)).values())


def _match_stand_ins(rules: Rules, votes: Sequence[Vote]) -> dict[int, Respondent]:
    """Return the delegator of each vote that stands in, from a maximum bipartite matching.

    A delegator starts on a place of their own. An approval that takes this place pushes them into a slot,
    so that two delegates never both count as that user.
    """
    slots = [group for group in rules.groups for _ in range(group.required)]
    places_by_node: dict[_Node, list[_Node]] = {}
    holder_by_place: dict[_Node, _Node] = {}

    def list_slots(user: Respondent) -> list[int]:
        return [slot for slot, group in enumerate(slots) if user.is_one_of(group.people)]

    for index, vote in enumerate(votes):
        if not vote.approved:
            continue
        delegators = list_absent_delegators(rules, vote, votes)
        for delegator in delegators:
            places_by_node[delegator] = [delegator, *list_slots(delegator)]
            holder_by_place.setdefault(delegator, delegator)
        places_by_node[index] = [*list_slots(vote.counts_for), *delegators]
        assign_place(index, places_by_node.__getitem__, holder_by_place)
    return {
        holder: place
        for place, holder in holder_by_place.items()
        if isinstance(place, Respondent) and isinstance(holder, int)
    }
