"""Validate an answer against the current request, and explain why it is not accepted."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import islice
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import sql
from airflow_handoff.hitl import KEEP_TOTALS_KEY, PATCH_FIELDS
from airflow_handoff.hitl.approvers import find_early_vote, list_assignees_and_delegates
from airflow_handoff.hitl.delivery.links import build_required_actions_url
from airflow_handoff.hitl.intake import Intake, decide_intake
from airflow_handoff.hitl.presentation.checklist import NameFormatter, capitalize_you
from airflow_handoff.hitl.presentation.denials import address_denial, address_ineligibility
from airflow_handoff.hitl.presentation.status import Ending, describe_ending
from airflow_handoff.hitl.question import FINAL_KEY, Answer, FormField, Respondent
from airflow_handoff.hitl.question_parts import has_huge_number
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import (
    MAX_REASONS,
    Accepted,
    Refused,
    describe_allowed_answers,
    validate_answer,
)
from airflow_handoff.hitl.values import describe_input_errors, describe_schema_errors
from airflow_handoff.hitl.verdict import Counted, Decision, evaluate_event
from airflow_handoff.hitl.votes import describe_vote_to_voter, explain_unneeded_approval
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers import own_uploads, shown_question, tables, totals
from airflow_handoff.server.services.answers.attachments import AttachmentCheck
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.access import Access, Denial, Viewer
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, to_respondent

#: The HTTP status for each validation failure.
_HTTP_STATUS_BY_CAUSE = {"answer": 400, "voted": 409, "excluded": 403, "not_assigned": 403, "person": 403}

_TIMED_OUT_MESSAGE = "This request has timed out."


@dataclass(frozen=True)
class Submission:
    """A submitted answer.

    :param user: The auth manager's user, or a :class:`SignedUser`.
    :param channel: ``airflow`` for the Airflow UI and API, or the name of a Handoff endpoint.
    :param expected: The question that the user saw.
    :param receipt: For a callback, what the audit log records instead of the form values.
    :param arrived_at: When it reached the API server. This is compared with the deadline.
    """

    user: AnyUser
    chosen_options: tuple[str, ...]
    params_input: Mapping[str, Any]
    channel: str
    expected: ShownQuestion = field(default_factory=ShownQuestion)
    receipt: entries.Callback | None = None
    arrived_at: datetime = field(default_factory=lambda: datetime.now(UTC))
    attachment_check: AttachmentCheck = field(default_factory=AttachmentCheck, compare=False, repr=False)

    def identify_respondent(self, request: StoredRequest) -> Respondent:
        """Return the user as a respondent of *request*."""
        return to_respondent(self.user, list_assignees_and_delegates(request.state) if request.state else ())

    def build_answer(self, request: StoredRequest) -> Answer:
        """Return the answer that the rules of *request* evaluate."""
        return Answer(
            chosen_options=self.chosen_options,
            params_input=dict(self.params_input),
            respondent=self.identify_respondent(request),
            channel=self.channel,
        )

    @property
    def values(self) -> dict[str, Any]:
        """The request body for Airflow's answer endpoint."""
        return {"chosen_options": list(self.chosen_options), "params_input": dict(self.params_input)}


def evaluate_answer(access: Access, submission: Submission) -> Decision | None:
    """Validate an answer and return the decision. Blocks on the database.

    :returns: ``None`` for a request without Handoff state, which is validated against its HITL row.
    :raises ApiError: If the answer is not accepted. The request is unchanged.
    """
    request = access.request
    denial = access.denial
    # Without permission on the Dag, the user must not learn anything about the request.
    if denial is not None and denial.code in (None, "barred"):
        raise _build_forbidden_error(denial)
    if _has_timed_out(request):
        raise ApiError(409, _TIMED_OUT_MESSAGE, code="late")
    require_pending(request)
    if request.record.dag_gone and request.accepts_answer:
        raise ApiError(
            409,
            f"Dag {request.record.dag_id} was not found, so the task cannot resume. The request stays "
            "pending and can be answered when the Dag file is restored.",
            code="dag_gone",
        )
    if not _matches_markers(request, submission.expected):
        raise build_outdated_error(request)
    if denial is not None:
        raise _build_forbidden_error(denial)
    require_in_time(request, submission)
    require_storable_numbers(submission.params_input)
    own_uploads.require_own_uploads(access, submission.params_input)
    if request.state is None:
        _validate_against_row(request, submission)
        return None
    state = request.state
    now = datetime.now(UTC)
    answer = submission.build_answer(request)
    submission.attachment_check.require_attachments(request.record, state, answer)
    checked_answer = tables.validate_corrections(request.record, state, answer)
    if isinstance(checked_answer, Refused):
        raise _convert_refusal(checked_answer, state)
    decision = evaluate_event(state, checked_answer, now, admitted=True)
    if isinstance(decision, Refused):
        raise _convert_refusal(decision, state)
    if isinstance(decision, Accepted | Counted):
        totals.require_confirmation(request.record, state, decision.answer)
    return decision


def require_storable_numbers(values: object) -> None:
    """Raise for a number that the database would return in a form that no task can receive."""
    if has_huge_number(values) and sql.get_dialect() == "postgresql":
        reason = "a number is too large: with PostgreSQL, Airflow cannot pass more than 64 bits to a task."
        raise ApiError(400, reason, reasons=[reason])


def _convert_refusal(refusal: Refused, state: RequestState) -> ApiError:
    status = _HTTP_STATUS_BY_CAUSE[refusal.cause]
    text = " ".join(refusal.reasons)
    if status == 400:
        return ApiError(
            400, text, reasons=list(refusal.reasons), allowed=describe_allowed_answers(state.question)
        )
    if refusal.cause == "voted":
        text = capitalize_you(text)
    return ApiError(status, text, code=refusal.cause)


def copy_as_evaluated(
    request: StoredRequest, submission: Submission, decision: Decision | None
) -> Submission:
    """Return the answer to store, which has a table's patch and the final flag as they were evaluated."""
    if request.state is None or not isinstance(decision, Accepted | Counted):
        return submission
    answer = decision.answer
    values = dict(submission.params_input)
    if not answer.final:  # A request that 0.9.0 opened refuses the flag.
        values.pop(FINAL_KEY, None)
    if not answer.kept_totals:
        values.pop(KEEP_TOTALS_KEY, None)
    if request.state.table is not None:
        values |= {name: value for name, value in answer.params_input.items() if name in PATCH_FIELDS}
    return replace(submission, params_input=values)


def require_in_time(request: StoredRequest, submission: Submission) -> None:
    """Raise if an answer arrived after a deadline that cannot move any more."""
    if decide_intake(request.phase, is_late=request.is_late(submission.arrived_at)) is Intake.REFUSE_LATE:
        raise ApiError(409, f"{_TIMED_OUT_MESSAGE} The answer arrived after the deadline.", code="late")


def _has_timed_out(request: StoredRequest) -> bool:
    """Return whether the task has applied its timeout, which its state does not show."""
    record = request.record
    if request.status is not RequestStatus.OVER or record.row is None or record.row.responded_at:
        return False
    task_key = record.task_key._replace(iteration=None)
    outcomes = reading.read_entries_by_kind(task_key, entries.Outcome, limit=100, since=record.row.created_at)
    return any(entry.details.ti_id == record.ti_id and entry.details.timedout for entry in outcomes)


def require_possible_respondent(request: StoredRequest, submission: Submission) -> None:
    """Raise if the user could not answer even after the task has run, which can add assignees."""
    denial = Viewer(submission.user).check_access(request.copy_with_vote_counted()).denial
    if denial is not None and denial.code != "not_assigned":
        raise _build_forbidden_error(denial)


def _build_forbidden_error(denial: Denial) -> ApiError:
    return ApiError(403, denial.reason, code=denial.code)


def complete_row_values(request: StoredRequest, submission: Submission) -> dict[str, Any]:
    """Return a value for exactly the fields of the HITL row, as the standard provider requires."""
    return {
        name: submission.params_input.get(name, field.value) for name, field in request.question.form.items()
    }


def _validate_against_row(request: StoredRequest, submission: Submission) -> None:
    """Validate an answer to another provider or to a program, whose task would fail on an invalid one."""
    question = request.question
    # A program receives whatever was sent, so its form does not restrict the field names.
    values = submission.params_input
    if not request.record.non_python:
        values = complete_row_values(request, submission)
    untyped_form = {name: FormField(name, has_default=True) for name in values}
    state = RequestState(
        approval_key="", kind="hitl", question=question.model_copy(update={"form": untyped_form})
    )
    verdict = validate_answer(state, Answer(**submission.values))
    if isinstance(verdict, Refused):
        reasons = list(verdict.reasons)
    else:
        fields = [field for name, field in question.form.items() if name in values]
        # The SDKs declare types such as a decimal, which JSON Schema does not know.
        describe_errors = describe_input_errors if request.record.non_python else describe_schema_errors
        schema_errors = (
            text for field in fields if field.schema for text in describe_errors(field, values[field.name])
        )
        reasons = list(islice(schema_errors, MAX_REASONS))
    if reasons:
        raise ApiError(400, " ".join(reasons), reasons=reasons, allowed=describe_allowed_answers(question))


def require_pending(request: StoredRequest) -> None:
    """Raise if the request is no longer pending or does not exist yet."""
    status = request.status
    row = request.record.row
    if status in (RequestStatus.ANSWERED, RequestStatus.OVER) and row is not None and row.responded_at:
        answered_by = (row.responded_by or {}).get("name") or "the system"
        answered_at = row.responded_at.astimezone(UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
        message = f"This request has already been answered by {answered_by} at {answered_at}."
        raise ApiError(409, message, code="answered", answered_by=answered_by, answered_at=answered_at)
    if status is RequestStatus.OVER:
        raise ApiError(409, describe_ending(Ending(f"task_{request.record.state}")).text)
    if status is RequestStatus.NOT_ASKED:
        if row is None:
            raise ApiError(404, f"Task {request.record.task_id} has not created a request yet.")
        raise ApiError(409, "This request is not open yet. It was restarted, and will be asked again.")


def require_answerable(request: StoredRequest) -> None:
    """Like :func:`require_pending`, but let the retry of a delayed answer replace Airflow's defaults."""
    if not request.has_defaults_applied:
        require_pending(request)


def build_outdated_error(request: StoredRequest) -> ApiError:
    """Return the error for an answer to an outdated question."""
    try:
        require_pending(request)
    except ApiError as error:
        return error
    page_url = _build_request_url(request)
    return ApiError(
        409,
        "This request was corrected or asked again after you loaded it. "
        f"Review the current version: {page_url}",
        open=page_url,
        code="asked_again",
        try_number=request.record.try_number,
        digest=request.digest,
    )


def _build_request_url(request: StoredRequest) -> str:
    """Return the request's URL in the Airflow UI, or its path if there is no base URL."""
    record = request.record
    base_url = apiserver.get_base_url()
    is_absolute = base_url.startswith(("http://", "https://"))
    if not is_absolute:
        base_url = "http://airflow.invalid"  # A placeholder that is removed below.
    url = build_required_actions_url(
        base_url,
        dag_id=record.dag_id,
        run_id=record.run_id,
        task_id=record.task_id,
        map_index=record.map_index,
        region=record.region.query if record.region and record.iteration else None,
    )
    return url if is_absolute else url.removeprefix(base_url)


def _matches_markers(request: StoredRequest, expected: ShownQuestion) -> bool:
    """Return whether the markers sent by the client, if any, match the pending question."""
    record = request.record
    row = request.record.row
    spaces = expected.marker_spaces
    if spaces is not None and not shown_question.matches_marker_spaces(request, spaces):
        return False
    if expected.asked_at is not None and not _was_open_at(request, expected.asked_at):
        return False
    return (
        expected.digest in (None, request.digest)
        and expected.try_number in (None, record.try_number)
        and expected.ti_id in (None, record.ti_id)
        and expected.created_at in (None, row and row.created_at.isoformat())
    )


def _was_open_at(request: StoredRequest, asked_at: datetime) -> bool:
    """Return whether the current question was pending at *asked_at*, an earlier ``created_at`` of its row.

    Each vote updates ``created_at``, so only the audit log shows whether one of them was a correction.
    """
    record = request.record
    state = request.state
    if record.row is None:
        return False
    if asked_at == record.row.created_at:
        return True
    if state is None or not state.votes:
        return False
    earlier_vote_times = [vote.responded_at for vote in state.earlier if vote.responded_at]
    if asked_at < max([keys.decode_earliest_creation_time([record.ti_id]), *earlier_vote_times]):
        return False  # It is from an earlier attempt or round.
    answers = reading.read_entries(record.task_key, keys.Event.ANSWER, limit=5_000, since=asked_at)
    digest = request.digest
    return bool(answers) and all(
        isinstance(entry.details, entries.Answer) and entry.details.digest == digest for entry in answers
    )


@dataclass(frozen=True)
class Restriction:
    """The options that a user cannot choose, and the reason. Both are empty if there are none."""

    reason: str = ""
    options: tuple[str, ...] = ()
    #: The name of the delegator for whom the user would answer.
    on_behalf_of: str = ""
    #: Whether the user may answer and has not voted.
    is_awaited: bool = False


def find_restriction(request: StoredRequest, viewer: Viewer, format_name: NameFormatter) -> Restriction:
    """Explain a user's access to a request. Blocks on the database."""
    access = viewer.check_access(request)
    return replace(_explain_access(request, access, viewer, format_name), is_awaited=access.is_awaited)


def _explain_access(
    request: StoredRequest, access: Access, viewer: Viewer, format_name: NameFormatter
) -> Restriction:
    now = datetime.now(UTC)
    state = request.state
    denial = access.denial
    closed_options = access.closed_options
    if denial is not None and denial.code is None:
        return Restriction(
            "You can view this request, but do not have permission to answer it.", closed_options
        )
    if denial is not None and denial.code == "not_assigned":
        names = ", ".join(format_name(assignee.name) for assignee in request.list_current_assignees(now))
        if isinstance(viewer.user, SignedUser) or not request.can_refresh_assignees(now):
            clause = ", and does not allow delegation" if state and not state.allows_delegation else ""
            text = f"You cannot answer this request. It is assigned to {names}{clause}."
            return Restriction(text, closed_options)
        return Restriction(
            f"This request is assigned to {names}. If you answer, your eligibility is checked again."
        )
    if denial is not None and denial.ineligibility:
        return Restriction(address_ineligibility(denial.ineligibility, format_name), closed_options)
    if denial is not None:
        return Restriction(address_denial(denial.reason), closed_options)
    return _describe_earlier_vote(access, closed_options, format_name)


def _describe_earlier_vote(
    access: Access, closed_options: tuple[str, ...], format_name: NameFormatter
) -> Restriction:
    """Explain what a user can still do if they or their delegator have voted."""
    state = access.request.state
    delegator = access.on_behalf_of
    vote_description = None
    if state is not None:
        vote_description = describe_vote_to_voter(state, access.respondent, format_name, has_checklist=True)
        if not vote_description and delegator:
            vote_description = describe_vote_to_voter(
                state, delegator, format_name, has_checklist=True, is_for_delegate=True
            )
    if not vote_description:
        voter = delegator or access.respondent
        limit = explain_unneeded_approval(state, voter, datetime.now(UTC)) if state else ""
        return Restriction(limit, on_behalf_of=delegator.name if delegator else "")
    text = capitalize_you(vote_description)
    if state is not None and find_early_vote(state, access.respondent):
        return Restriction(f"{text} You can still answer yourself.")
    # Until it is decided, voters may change their vote.
    if len(closed_options) != len(access.request.question.options):
        text += " You may still change your mind."
    if not closed_options:
        text += " You may also approve other values in the form."
    return Restriction(text, closed_options)
