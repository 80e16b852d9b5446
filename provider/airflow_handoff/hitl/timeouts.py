"""The rules that keep a timeout from overruling a user who answered in time."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.hitl.state import RequestState


def is_woken_before_deadline(state: RequestState) -> bool:
    """Return whether the task was woken for an earlier timer. Its row may have been answered since."""
    return bool(state.wakes_at and state.deadline and state.wakes_at < state.deadline)


def opened_overdue(state: RequestState) -> bool:
    """Return whether the current round opened after its deadline, so that nobody could answer."""
    return bool(state.asked_at and state.deadline and state.deadline <= state.asked_at)


def continues_on_timeout(state: RequestState) -> bool:
    """Return whether a timeout approves or chooses defaults, instead of rejecting, skipping or failing."""
    action = state.policy.on_timeout if state.policy else None
    if action in (None, "default"):
        return bool(state.defaults) and state.defaults != (REJECT,)
    return action == "auto_approve"


def is_objection(state: RequestState | None, options: Sequence[str]) -> bool:
    """Return whether an earlier answer differs from what a timeout that continues the run would choose."""
    if state is None or state.kind == "approval" or tuple(options) == (REJECT,):
        return tuple(options) == (REJECT,)
    # With other options, it has answered another question of the task.
    is_offered = not set(options).isdisjoint(state.question.options)
    return is_offered and set(options) != set(state.defaults or ())


def find_overruled_users(
    state: RequestState, turned_away: Sequence[str], earlier_objectors: Sequence[str]
) -> list[str]:
    """Return the names of the users whom the timeout would overrule.

    :param turned_away: Those who sent an answer in time that was not saved.
    :param earlier_objectors: Those who chose otherwise in an earlier attempt, or were turned away from it.
    """
    if not continues_on_timeout(state):
        return []
    names = list(turned_away)
    if opened_overdue(state):
        names += earlier_objectors
        names += [vote.respondent.name for vote in state.earlier if vote.respondent and not vote.approved]
    return list(dict.fromkeys(names))


def describe_overruled_users(state: RequestState, names: Sequence[str]) -> str:
    """Explain why the timeout fails the task."""
    users = join_with_and(list(names))
    if opened_overdue(state):
        return (
            f"The default was not applied, because the request opened after its due date, and {users} had "
            "objected or tried to answer before. Set a later due date and clear the task to ask again."
        )
    return (
        f"The default was not applied, because {users} sent an answer in time that could not be saved. "
        "Clear the task to ask again."
    )
