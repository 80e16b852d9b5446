"""The reasons for which the start check stops a task, each with its remedy."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from airflow_handoff.hitl.guards.edits import OtherVersion

#: The values of the metric's ``reason`` tag.
Cause = Literal["excluded", "superseded", "skipped", "not_asked", "not_chosen", "not_approved", "edited"]

#: The note of every stopped task starts with this.
NOTE_PREFIX = "Handoff did not start this task, because "
#: Only the note of a task that a recorded decision has stopped contains this.
DECIDED_REMEDY = "To decide again, "

ItemProblem = Literal["moved", "replaced", "unknown"]
_RESTORE = "Restore the list and clear this task. Or clear {}"
_ITEM_PROBLEMS: dict[ItemProblem, tuple[str, str]] = {
    "moved": ("an edit of the Dag has moved the items since {} asked", _RESTORE),
    "replaced": (
        "its item and that of {0} have both changed since {0} asked",
        f"{_RESTORE} If the list changes by itself, as with the current time, return it from a task.",
    ),
    "unknown": ("the Dag version in which {} asked is no longer stored", "Clear {}"),
}


class Denial(NamedTuple):
    """Why a task must not start, and the state that it gets instead.

    :param excluded: The task that a decision names, which may be upstream of the one that starts.
    """

    state: Literal["failed", "skipped", "upstream_failed"]
    approval: str
    reason: str
    cause: Cause
    remedy: str
    excluded: str = ""

    @property
    def is_decided(self) -> bool:
        """Whether a recorded decision explains it."""
        return self.remedy.startswith(DECIDED_REMEDY)

    @property
    def is_final(self) -> bool:
        """Whether no pending answer can change it."""
        return self.cause in ("excluded", "superseded")

    @property
    def note(self) -> str:
        """The paragraph for the task's note."""
        return f"{NOTE_PREFIX}{self.reason}. {self.remedy}"


#: The denials of one task by map index. The key ``None`` stands for all other indexes.
Denials = dict[int | None, Denial | None]


def deny_if_all_denied(denials: list[Denial | None]) -> Denial | None:
    """Return ``None`` if one alternative is allowed. Otherwise prefer a failure, which users notice."""
    if None in denials:
        return None
    # "failed" sorts before "skipped".
    return min(
        filter(None, denials), key=lambda denial: (denial.state, not denial.is_final, denial), default=None
    )


def skip_by_decision(decider: str, reason: str, cause: Cause, excluded: str = "") -> Denial:
    """Skip a task that a rejection, a branch, a timeout or a mark has decided against."""
    remedy = f"{DECIDED_REMEDY}clear {decider} with Downstream."
    return Denial("skipped", decider, reason, cause, remedy, excluded)


def stop_superseded(approval: str, excluded: str = "", *, has_failed: bool) -> Denial:
    """Stop a task after a superseded request. If that has failed, a skipped leaf would hide it."""
    reason = f"{approval} was superseded by a newer run"
    remedy = f"{DECIDED_REMEDY}trigger a new run."
    return Denial(
        "upstream_failed" if has_failed else "skipped", approval, reason, "superseded", remedy, excluded
    )


def skip_without_request(approval: str) -> Denial:
    """Skip a task whose approval the Dag has skipped before it asked."""
    remedy = f"If it should run, clear the task that made Airflow skip {approval}, with Downstream."
    return Denial("skipped", approval, f"{approval} was skipped", "not_asked", remedy)


def skip_without_path(approval: str, branch: str, join: str) -> Denial:
    """Skip a join whose parents are all on paths that were not chosen."""
    remedy = f"If it should run, clear {branch} with Downstream."
    return Denial("skipped", approval, f"no branch chose a path to {join}", "not_chosen", remedy)


def fail_without_approval(approval: str, reason: str) -> Denial:
    """Fail a task whose approval may still succeed."""
    remedy = f"Clear this task after {approval} has run successfully."
    return Denial("failed", approval, f"{approval} {reason}", "not_approved", remedy)


def _fail_after_edit(approval: str, reason: str, remedy: str) -> Denial:
    return Denial("failed", approval, reason, "edited", remedy)


def fail_for_unasked_approval(approval: str, branch: str | None) -> Denial:
    """Fail a task whose approval was skipped as a result of an edit.

    :param branch: The task that skips the approval until it runs again, if there is one.
    """
    tasks = f"{branch}, {approval} and the skipped tasks between them" if branch else approval
    return _fail_after_edit(
        approval,
        f"Airflow skipped {approval} without asking, after the Dag was edited",
        f"Clear {tasks} without Downstream, answer the request, and then clear this task. Or ask a user with "
        f"permission to edit Variables to mark {approval} as successful, and clear this task if it "
        "stays failed.",
    )


def fail_for_unknown_choice(approval: str, branch: str, made_in: OtherVersion | None) -> Denial:
    """Fail a task that is on a path of which it is unknown whether it was chosen."""
    is_version_gone = made_in is not None and made_in.graph is None
    problem = "that version is no longer stored" if is_version_gone else "its paths have changed since"
    return _fail_after_edit(
        approval,
        f"{branch} made its choice in an earlier version of the Dag, and {problem}",
        f"Clear {branch} without Downstream, so that it chooses again, together with any skipped approvals "
        "after it. Then clear this task.",
    )


def fail_for_new_branch(approval: str, branch: str) -> Denial:
    """Fail a task after a branch that has not made its choice yet."""
    return _fail_after_edit(
        approval,
        f"the branch {branch} was added or renamed during this run, and has not made its choice",
        f"Clear this task after {branch} has run successfully.",
    )


def fail_for_unmatched_items(approval: str, task_id: str) -> Denial:
    """Fail a mapped task of which it is unknown which instances belong to the rejected items."""
    return _fail_after_edit(
        approval,
        f"{task_id} was added or renamed after {approval} was decided, so their items cannot be matched",
        f"Clear one instance of {approval}, if possible an approved one, without Downstream, and answer it "
        "again. Then clear this task.",
    )


def fail_for_missing_item(approval: str) -> Denial:
    """Fail an instance whose item has no request, as after an edit that appends it."""
    return Denial(
        "failed",
        approval,
        f"{approval} is missing for this item",
        "not_approved",
        f"Clear one instance of {approval}, if possible an approved one, without Downstream, so that Airflow "
        "adds the missing ones. Answer the requests, and then clear this task.",
    )


def fail_for_other_item(approval: str, problem: ItemProblem, first_tasks: Sequence[str]) -> Denial:
    """Fail an instance whose map index may have been decided for another item.

    :param first_tasks: The first tasks that expand over the list.
    """
    reason, remedy = _ITEM_PROBLEMS[problem]
    asking_again = (
        f"all instances of {', '.join(first_tasks)} with Downstream to ask again, and reject the items whose "
        "work is already done."
    )
    reason = f"{reason.format(approval)}, so its answer may be about another item"
    return _fail_after_edit(approval, reason, remedy.format(asking_again))


def fail_for_new_dependency(skip: Denial, task_id: str) -> Denial:
    """Fail a task that only an edit of edges or trigger rules would skip."""
    return _fail_after_edit(
        skip.approval,
        f"the Dag was edited during this run, and {task_id} now depends on a path that did not run: "
        f"{skip.reason}",
        "Revert the edit and clear this task, or mark it as skipped if it should not run.",
    )
