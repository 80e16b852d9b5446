"""The exceptions with which a request fails its task."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.compat.errors import AirflowException, AirflowFailException
from airflow_handoff.compat.standard import HITLRejectException, HITLTimeoutError, HITLTriggerEventError
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow_handoff.hitl.state import InvalidAnswer


class HumanRejected(HandoffError, AirflowFailException, HITLRejectException):
    """Raised on rejection if the task is configured to fail. The task is not retried.

    :param approval_key: The request's approval key.
    :param respondent: The name of the user who rejected, if known.
    """

    def __init__(self, approval_key: str, respondent: str | None = None) -> None:
        super().__init__(
            f"{respondent} rejected {approval_key!r}." if respondent else f"{approval_key!r} was rejected."
        )
        self.approval_key = approval_key
        self.respondent = respondent


class WorkAfterRejection(HumanRejected):
    """Raised on rejection if skipping the downstream tasks would not stop the work.

    :param task_ids: The tasks that would still run.
    :param exemption: The call that lets them run.
    :param setting: The argument that asks for this failure.
    """

    def __init__(
        self,
        approval_key: str,
        respondent: str | None,
        task_ids: Sequence[str] = (),
        exemption: str = "",
        setting: str = "",
    ) -> None:
        super().__init__(approval_key, respondent)
        self.task_ids = tuple(task_ids)
        self.args = (
            f"{self} This task fails, because {abbreviate_names(task_ids, 5)} would otherwise still run. If "
            f"it should run after a rejection, call {exemption}. Otherwise set {setting}.",
        )


class WiringError(HandoffError, AirflowFailException):
    """Raised if an error in the Dag would let work run against a decision. The task is not retried."""


class DecisionChanged(HandoffError, AirflowFailException):
    """Raised if an item is decided differently after its batch's work has begun. The task is not retried.

    :param work_ids: The tasks that expand over the approved items.
    """

    def __init__(self, task_id: str, work_ids: Sequence[str] = (), *, was_approved: bool = False) -> None:
        earlier = "Approve" if was_approved else "Reject"
        super().__init__(
            f"{abbreviate_names(work_ids, 5)} has already started, so this new decision would move the other "
            "items, and one could run twice or never. It is recorded, but does not take effect. Clear this "
            f"instance of {task_id} and answer {earlier} to let the run finish. Then handle the item in a "
            "new run."
        )


class HumanTimeout(HandoffError, AirflowFailException, HITLTimeoutError):
    """Raised when a request times out without usable defaults. The task is not retried.

    :param approval_key: The request's approval key.
    :param reason: Why defaults could not be applied.
    """

    def __init__(self, approval_key: str, reason: str) -> None:
        super().__init__(f"Request {approval_key!r} timed out: {reason}")
        self.approval_key = approval_key
        self.reason = reason


class RequestWithdrawn(HandoffError, AirflowFailException):
    """Raised when the requester withdraws the request. The task is not retried.

    :param approval_key: The request's approval key.
    :param by: The requester's name.
    """

    def __init__(self, approval_key: str, by: str) -> None:
        super().__init__(f"{by} has withdrawn {approval_key!r}.")
        self.approval_key = approval_key
        self.by = by


class RequestSuperseded(HandoffError, AirflowFailException):
    """Raised when a newer run is approved, if a rejection would fail the task. The task is not retried."""


class TooManyRefused(HandoffError, AirflowFailException):
    """Raised after too many invalid answers. The task is not retried.

    :param approval_key: The request's approval key.
    :param refused: The invalid answers.
    """

    def __init__(self, approval_key: str, refused: tuple[InvalidAnswer, ...]) -> None:
        lines = "\n".join(f"{number}. {invalid}" for number, invalid in enumerate(refused, 1))
        super().__init__(f"{len(refused)} answers to {approval_key!r} were invalid:\n{lines}")
        self.approval_key = approval_key
        self.refused = refused


class RequestLost(HandoffError, HITLTriggerEventError):
    """Raised when the task resumes with neither an answer nor a timeout. Task retries apply."""


class SkipImpossible(HandoffError, AirflowException):
    """Raised when downstream tasks cannot be skipped. Failing the task prevents them from running.

    :param names: The tasks to skip.
    :param found: How many of them exist.
    :param index: The map index of the deciding task.
    """

    def __init__(self, names: Sequence[str], found: int, index: int) -> None:
        super().__init__(
            f"Cannot skip {list(names)!r} at map index {index} because Airflow has created only {found} "
            f"of {len(names)} task instances. Failing this task so that none of them runs. Clear it to "
            "decide again."
        )
        self.names = tuple(names)
        self.found = found
        self.index = index
