"""Save validated answers with their audit log entries."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from pydantic_core import to_jsonable_python
from sqlalchemy.exc import OperationalError

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers
from airflow_handoff.hitl.approvers import was_admitted
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Approved, Counted, Decision, Rejected, Revised, apply_decision
from airflow_handoff.hitl.votes import compute_progress, describe_tally
from airflow_handoff.server.services import telemetry
from airflow_handoff.server.services.answers.validation import (
    Submission,
    copy_as_evaluated,
)
from airflow_handoff.server.services.audit import recording
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import SignedUser

#: Attempts of a transaction on SQLite, which gives up after a few seconds if another process is writing.
_MAX_SQLITE_ATTEMPTS = 4
#: Seconds before retrying a transaction that was rolled back.
ROLLBACK_RETRY_SECONDS = 0.5
#: Triggers that can be cancelled while they poll. Others can kill Airflow 3.1's triggerer.
RESUMABLE_TRIGGERS = ("airflow_handoff.triggers.hitl.HITLTrigger",)


class ValidatedAnswer(NamedTuple):
    """An authorized and valid answer.

    :param request: The request that it was validated against.
    :param decision: ``None`` if the request has no Handoff state.
    """

    request: StoredRequest
    submission: Submission
    decision: Decision | None


@dataclass(frozen=True)
class AcceptedAnswer:
    """A stored answer, with the response body in Airflow's format and the voting progress.

    :param needs_others: Whether it is a vote that neither decides the request nor ends its round.
    """

    response: Mapping[str, Any]
    request: StoredRequest
    progress: str | None = None
    needs_others: bool = False


def _describe_progress(request: StoredRequest, decision: Decision | None) -> str | None:
    """Describe the progress after a vote: ``1 of 2: Ada approved. Needs one more.``

    A final rejection reads ``0 of 2: Ada rejected. It is rejected.``
    """
    if request.state is None or not isinstance(decision, Counted) or isinstance(decision, Revised):
        return None
    state = apply_decision(request.state, decision, datetime.now(UTC))
    vote_progress = compute_progress(state, secret_fields=())  # A voter has seen the real form values.
    if vote_progress is None:
        return None
    if isinstance(decision, Rejected):
        return f"{describe_tally(state, secret_fields=())} It is rejected."
    return vote_progress.sentence


def _build_valid_answer(validated: ValidatedAnswer, ticket_key: str | None) -> answers.ValidAnswer:
    request, submission, decision = validated
    user = submission.identify_respondent(request)
    kwargs = request.record.next_kwargs
    state = request.state
    details = recording.build_answer_details(request, submission, decision, is_delayed=ticket_key is not None)
    audit_details: list[entries.Answer | entries.AirflowAnswer] = [details]
    display_name = None
    if not isinstance(submission.user, SignedUser):
        display_name = apiserver.get_display_name(submission.user)
        audit_details.append(
            entries.AirflowAnswer(
                chosen_options=list(submission.chosen_options),
                params_input=request.build_masker()(submission.params_input),
                map_index=request.record.map_index,
            )
        )
    if state is not None:
        # The task cannot ask the auth manager, and delegations may change before it resumes.
        admitted = () if was_admitted(state, user) else (user.id,)
        channel = submission.channel if state.policy is not None or state.events else None
        kwargs = RequestState.amend_kwargs(
            kwargs, admitted=admitted, channel=channel, delegations=state.delegations
        )
    values = dict(submission.params_input)
    if request.record.non_python:  # A program gets the row as it is, and expects every field.
        values = get_default_values(request.question.form) | values
    return answers.ValidAnswer(
        request.record,
        kwargs,
        chosen_options=list(submission.chosen_options),
        params_input=values,
        respondent=user.model_dump(),
        username=str(submission.user.get_name()),
        audit_details=audit_details,
        display_name=display_name,
        ticket_key=ticket_key,
    )


def _write_with_retries(valid_answers: Sequence[answers.ValidAnswer]) -> list[datetime | answers.Conflict]:
    retries = _MAX_SQLITE_ATTEMPTS - 1 if answers.is_sqlite() else 0
    for _ in range(retries):
        with contextlib.suppress(OperationalError):
            return answers.store_answers(valid_answers, RESUMABLE_TRIGGERS)
        time.sleep(ROLLBACK_RETRY_SECONDS)
    return answers.store_answers(valid_answers, RESUMABLE_TRIGGERS)


def save_answers(
    validated: Sequence[ValidatedAnswer], ticket_key: str | None = None
) -> list[AcceptedAnswer | answers.Conflict]:
    """Write answers in one transaction. Every answer to a Handoff request passes through here.

    :param ticket_key: The key of the ticket, if a single answer was delayed.
    """
    validated = [
        ValidatedAnswer(request, copy_as_evaluated(request, submission, decision), decision)
        for request, submission, decision in validated
    ]
    valid_answers = [_build_valid_answer(answer, ticket_key) for answer in validated]
    results = list[AcceptedAnswer | answers.Conflict]()
    write_results = _write_with_retries(valid_answers)
    attempted_writes = zip(validated, valid_answers, write_results, strict=True)
    for (request, submission, decision), answer, write_result in attempted_writes:
        if isinstance(write_result, answers.Conflict):
            results.append(write_result)
            continue
        telemetry.count_accepted_answer(request, submission, decision)
        response = {
            **submission.values,
            "responded_by": answer.respondent,
            "responded_at": to_jsonable_python(write_result),
        }
        needs_others = isinstance(decision, Counted) and not isinstance(
            decision, Approved | Rejected | Revised
        )
        results.append(AcceptedAnswer(response, request, _describe_progress(request, decision), needs_others))
    return results
