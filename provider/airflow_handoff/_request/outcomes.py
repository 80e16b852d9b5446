"""The outcomes of a request: exceptions, return values and XCom records."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff.compat.errors import AirflowException, AirflowFailException
from airflow_handoff.compat.standard import HITLRejectException, HITLTimeoutError, HITLTriggerEventError
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.question import Answer, Vote

if TYPE_CHECKING:
    from airflow_handoff.hitl.state import InvalidAnswer, RequestState


class HumanRejected(HandoffError, AirflowFailException, HITLRejectException):
    """Raised on rejection if the task is configured to fail. The task is not retried.

    :param approval_key: The request's approval key.
    :param respondent: The name of the user who rejected, if known.
    """

    def __init__(self, approval_key: str, respondent: str | None = None) -> None:
        super().__init__(f"{respondent or 'An approver'} rejected {approval_key!r}.")
        self.approval_key = approval_key
        self.respondent = respondent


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


def build_result(answer: Answer, *, timedout: bool) -> dict[str, Any]:
    """Build the return value: the standard operators' keys, ``timedout``, and the comment if any."""
    respondent = answer.respondent
    return_value: dict[str, Any] = {
        "chosen_options": list(answer.chosen_options),
        "params_input": answer.params_input,
        "responded_at": answer.responded_at,
        "responded_by_user": respondent.model_dump() if respondent else None,
        "timedout": timedout,
    }
    if answer.comment:
        return_value["comment"] = answer.comment
    return return_value


def build_policy_result(state: RequestState, outcome: str, code: str | None) -> dict[str, Any]:
    """Return the keys that a policy adds to the result: votes, outcome, error code and digest."""
    return {
        "votes": serialize_votes(state.votes),
        "outcome": outcome,
        "code": code,
        "digest": state.digest,
    }


def describe_outcome(state: RequestState, outcome: str, answer: Answer | None, *, timedout: bool) -> str:
    """Summarize the outcome, for example ``approved by ada and bob``."""
    decision = outcome.removeprefix("auto_").removesuffix("_by_rule").replace("_", " ")
    if answer is None:
        return decision
    if state.kind in ("hitl", "branch") and answer.chosen_options:
        decision = ", ".join(answer.chosen_options)
    agreeing_votes: list[Answer] = [
        vote for vote in state.votes if vote.chosen_options == answer.chosen_options
    ]
    names = [vote.respondent.name for vote in agreeing_votes or [answer] if vote.respondent]
    if outcome.endswith("_by_rule"):
        return f"{decision} by rule"
    if timedout:
        return f"{decision} by default"
    if not names:
        return decision
    return f"{decision} by {join_with_and(names)}"


def serialize_votes(counted_votes: Sequence[Vote]) -> list[dict[str, Any]]:
    """Return votes as JSON values."""
    return [vote.model_dump(mode="json") for vote in counted_votes]


def build_record(
    state: RequestState, outcome: str, code: str | None, answer: Answer | None, *, timedout: bool
) -> dict[str, Any]:
    """Build the JSON record of a finished request.

    :param outcome: ``answered``, ``approved``, ``rejected``, ``branched``, ``timed_out``, ``withdrawn`` or
        ``refused``. With a policy, also ``approved_by_rule``, ``answered_by_rule`` or ``auto_approved``.
    :param code: The name of the error that fails the task, if any.
    :param timedout: Whether the request timed out. If so, *answer* contains the defaults.
    """
    fields: dict[str, Any] = {
        "approval_key": state.approval_key,
        "kind": state.kind,
        "outcome": outcome,
        "code": code,
        "timedout": timedout,
        "answer": answer.model_dump(mode="json") if answer else None,
        "votes": serialize_votes(state.votes),
        "digest": state.digest,
        "try_number": state.try_number,
    }
    if outcome.endswith("_by_rule"):
        # The audit log takes the subject from the HITL row, which approve_if does not create.
        fields["subject"] = state.question.subject
    if state.earlier:
        fields.update(earlier=serialize_votes(state.earlier), rounds=state.round)
    if state.reminded_at:
        fields["reminded_at"] = [sent_at.isoformat() for sent_at in state.reminded_at]
    return fields


class DecidedRequest(msgspec.Struct, frozen=True):
    """A decided request.

    :param timedout: Whether the defaults or the policy decided after a timeout.
    :param outcome: Overrides the outcome derived from the answer.
    """

    state: RequestState
    answer: Answer
    timedout: bool = False
    outcome: str | None = None


def build_automatic_answer(state: RequestState, option: str) -> Answer:
    """Build an automatic answer, which has no respondent."""
    values = {name: field.value for name, field in state.question.form.items()}
    return Answer(chosen_options=(option,), params_input=values, responded_at=datetime.now(timezone.utc))


def list_voters(state: RequestState, answer: Answer | None) -> list[dict[str, Any]]:
    """Return the user, options and time of each answer that counted, for the audit log."""
    answers: Sequence[Answer] = state.votes
    if not answers and answer is not None:
        answers = [answer]
    return [
        {
            "name": vote.respondent.name,
            "options": list(vote.chosen_options),
            "at": vote.responded_at.isoformat() if vote.responded_at else None,
        }
        for vote in answers
        if vote.respondent
    ]
