"""What a timeout does. It continues the run only if users could object, and none has.

:func:`find_timeout_obstacle` has that rule, and ``recovery.py`` finds the objections.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Literal, NamedTuple

from airflow_handoff.hitl.digest import hash_value
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import RequestState

TimeoutObstacle = Literal[
    "objection",
    "rejected_before",
    "corrected_before",
    "rejected_draft",
    "unannounced",
    "incomplete_log",
    "unreadable_file",
]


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
    state: RequestState,
    *,
    has_objection: bool,
    before_clear: TimeoutObstacle | None = None,
    has_incomplete_log: bool = False,
    has_unreadable_file: bool = False,
) -> TimeoutObstacle | None:
    """Return why the timeout would fail the task instead of taking its action.

    :param has_objection: Whether a user's answer was not saved, or was an objection that a retry has lost.
    :param before_clear: The obstacle that the last decision before a clear leaves.
    :param has_incomplete_log: Whether the audit log may have lost an objection from before a retry.
    """
    if not find_timeout_action(state).continues:
        return None
    obstacles: dict[TimeoutObstacle | None, bool] = {
        "objection": has_objection,
        before_clear: before_clear is not None,
        "rejected_draft": _shows_rejected_draft(state),
        "unannounced": _is_unannounced(state),
        "incomplete_log": has_incomplete_log,
        "unreadable_file": has_unreadable_file,
    }
    return next((obstacle for obstacle, applies in obstacles.items() if applies), None)


def uses_handoff_features(state: RequestState) -> bool:
    """Return whether the standard provider could not open the request. Others keep its timeouts."""
    return bool(state.policy or state.held or state.files or state.signed_links)


def list_draft_digests(state: RequestState) -> list[str]:
    """Return the digests that identify a draft. That of a result does not change with its corrections."""
    digests = [state.held or state.digest]
    is_corrected = any(vote.changed for vote in (*state.earlier, *state.votes))
    if is_corrected and (shown_digest := _hash_shown_result(state)):
        digests.append(shown_digest)
    return digests


def _hash_shown_result(state: RequestState) -> str | None:
    result = state.result
    if result is None or (result.value is None and result.table is None):
        return None
    rows_digest = result.table.released.sha256 if result.table else None
    return hash_value([json.loads(result.value or "null"), rows_digest, result.attached])


def _shows_rejected_draft(state: RequestState) -> bool:
    if not state.rejected_drafts:
        return False
    if state.held is not None:
        return state.held in state.rejected_drafts or _hash_shown_result(state) in state.rejected_drafts
    return any(map(state.has_digest, state.rejected_drafts))


def _is_unannounced(state: RequestState) -> bool:
    """Return whether an error or a missing address has kept everyone who may answer uninformed."""
    has_response = state.votes or state.earlier or state.refused
    if state.undelivered is None or state.informed or has_response:
        return False
    # A request with version 1 does not say whether an earlier try has reached anyone.
    return state.undelivered.version > 1 or state.try_number == 1


def is_woken_before_deadline(state: RequestState) -> bool:
    """Return whether the task was woken for an earlier timer. Its row may have been answered since."""
    return bool(state.wakes_at and state.deadline and state.wakes_at < state.deadline)


def opened_overdue(state: RequestState) -> bool:
    """Return whether the current round opened after its deadline, so that nobody could answer."""
    return bool(state.asked_at and state.deadline and state.deadline <= state.asked_at)
