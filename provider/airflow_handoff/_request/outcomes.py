"""The outcomes of a request: return values and XCom records."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff.hitl.approvers import list_escalation_times
from airflow_handoff.hitl.question import Answer, Vote

if TYPE_CHECKING:
    from airflow_handoff.hitl.state import RequestState


def build_result(answer: Answer, outcome: str, *, timedout: bool) -> dict[str, Any]:
    """Build the return value: the standard operators' keys, ``timedout``, ``outcome`` and any comment."""
    respondent = answer.respondent
    return_value: dict[str, Any] = {
        "chosen_options": list(answer.chosen_options),
        "params_input": answer.params_input,
        "responded_at": answer.responded_at,
        "responded_by_user": respondent.model_dump() if respondent else None,
        "timedout": timedout,
        "outcome": outcome,
    }
    if answer.comment:
        return_value["comment"] = answer.comment
    return return_value


def build_policy_result(state: RequestState, code: str | None) -> dict[str, Any]:
    """Return the keys that a policy adds to the result: votes, error code and digest."""
    return {"votes": serialize_votes(state.votes), "code": code, "digest": state.digest}


def describe_outcome(state: RequestState, outcome: str, answer: Answer | None, *, timedout: bool) -> str:
    """Summarize the outcome, for example ``approved by ada and bob``."""
    from airflow_handoff.hitl.presentation import status

    return status.summarize_ending(status.build_task_ending(state, outcome, answer, timedout=timedout))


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
    if state.first_asked_at and (state.policy or state.refused):  # Its row may have been created again.
        fields["asked_at"] = state.first_asked_at.isoformat()
    if escalation_times := list_escalation_times(state, state.level):
        fields["escalated_at"] = [due_at.isoformat() for due_at in escalation_times]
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
    return Answer(chosen_options=(option,), params_input=values, responded_at=datetime.now(UTC))


def list_final_votes(state: RequestState, answer: Answer | None) -> Sequence[Vote]:
    """Return the votes that have decided. Without a policy, a user's answer is the only one."""
    if state.votes or answer is None or answer.respondent is None:
        return state.votes
    return [Vote.model_construct(**dict(answer))]


def list_voters(state: RequestState, answer: Answer | None) -> list[dict[str, Any]]:
    """Return the user, options and time of each answer that counted, for the audit log."""
    voters = []
    for vote in list_final_votes(state, answer):
        if vote.respondent is None:
            continue
        voter = {
            "name": vote.respondent.name,
            "options": list(vote.chosen_options),
            "at": vote.responded_at.isoformat() if vote.responded_at else None,
        }
        if vote.stands_in_for:
            voter["stands_in_for"] = vote.stands_in_for.name
        voters.append(voter)
    return voters
