"""What a timeout does. ``recovery.py`` keeps it from overruling a user."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import RequestState

TimeoutObstacle = Literal["objection", "rejected_before", "corrected_before", "unannounced"]
_VERSION_1_REASONS_WITHOUT_ERROR = {"no assignee has an address", "no person who may answer has an address"}


class TimeoutAction(NamedTuple):
    """What happens at the deadline: the task gets a state, or options are chosen.

    :param uses_defaults: Whether the options are the defaults. The task fails if they are not a valid answer,
        for example because a form field has no value.
    """

    state: Literal["failed", "skipped"] | None = None
    options: tuple[str, ...] = ()
    uses_defaults: bool = False

    @property
    def continues(self) -> bool:
        """Whether it approves or chooses defaults, instead of rejecting, skipping or failing."""
        return bool(self.options) and self.options != (REJECT,)

    @property
    def approves(self) -> bool:
        """Whether it chooses Approve."""
        return APPROVE in self.options


_ACTIONS = {
    "fail": TimeoutAction("failed"),
    "skip": TimeoutAction("skipped"),
    "reject": TimeoutAction(options=(REJECT,)),
    "auto_approve": TimeoutAction(options=(APPROVE,)),
}


def decide_timeout_action(on_timeout: str | None, defaults: Sequence[str] | None) -> TimeoutAction:
    """Return what a timeout does with these arguments, unless it would overrule a user."""
    if on_timeout in _ACTIONS:
        return _ACTIONS[on_timeout]
    if not defaults:
        return TimeoutAction("failed", uses_defaults=True)
    return TimeoutAction(options=tuple(defaults), uses_defaults=True)


def find_timeout_action(state: RequestState) -> TimeoutAction:
    """Return what the timeout of an open request does."""
    return decide_timeout_action(state.policy.on_timeout if state.policy else None, state.defaults)


def find_timeout_obstacle(
    state: RequestState, *, has_objection: bool, before_clear: TimeoutObstacle | None = None
) -> TimeoutObstacle | None:
    """Return why the timeout would fail the task instead of taking its action.

    :param has_objection: Whether a user's answer was not saved, or was an objection that a retry has lost.
    :param before_clear: The obstacle that the last decision before a clear leaves.
    """
    if has_objection and find_timeout_action(state).continues:
        return "objection"
    if before_clear:
        return before_clear
    return "unannounced" if would_approve_unannounced(state) else None


def would_approve_unannounced(state: RequestState) -> bool:
    """Return whether the timeout must fail instead of approving, because errors kept everyone uninformed."""
    has_response = state.votes or state.earlier or state.refused
    if state.notified or has_response:
        return False
    return _has_notifier_raised(state) and find_timeout_action(state).approves


def _has_notifier_raised(state: RequestState) -> bool:
    undelivered = state.undelivered
    if undelivered is None:
        return False
    if undelivered.version > 1:
        return bool(undelivered.failed_notifiers)
    # Version 1 names no notifier, and its request does not say whether an earlier try has reached anyone.
    return state.try_number == 1 and not _VERSION_1_REASONS_WITHOUT_ERROR.issuperset(undelivered.reasons)


def explain_unannounced_timeout(state: RequestState) -> str:
    """Return why the timeout has not approved an unannounced request, or else an empty string."""
    if state.undelivered is None or not would_approve_unannounced(state):
        return ""
    notifiers = ", ".join(state.undelivered.failed_notifiers) or "A notifier"
    return (
        f"The request was not approved automatically, because no user could be notified. {notifiers} failed: "
        f"{'; '.join(state.undelivered.reasons)}. Fix the notifier and clear the task to ask again."
    )


def is_woken_before_deadline(state: RequestState) -> bool:
    """Return whether the task was woken for an earlier timer. Its row may have been answered since."""
    return bool(state.wakes_at and state.deadline and state.wakes_at < state.deadline)


def opened_overdue(state: RequestState) -> bool:
    """Return whether the current round opened after its deadline, so that nobody could answer."""
    return bool(state.asked_at and state.deadline and state.deadline <= state.asked_at)
