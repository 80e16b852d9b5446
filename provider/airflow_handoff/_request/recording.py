"""Record the votes of a request, and how it has ended."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from airflow_handoff._airflow import metrics, plugin_calls
from airflow_handoff._request import outcomes, suspend, telemetry
from airflow_handoff._request.errors import HumanTimeout, RequestSuperseded, RequestWithdrawn
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff._request.session import RequestSession
from airflow_handoff._schema import keys
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowSkipException
from airflow_handoff.hitl.question import APPROVED_OUTCOMES, Answer, Respondent
from airflow_handoff.hitl.state import WITHDRAWN_ERROR_TYPE, RequestState
from airflow_handoff.hitl.votes import compute_progress, describe_tally

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

_UNANSWERED_OUTCOMES = ("timed_out", "withdrawn", "superseded", "refused")
#: The fields of an outcome that are also stored in the database if there is a custom XCom backend.
_SUMMARY_FIELDS = (
    "ti_id",
    "approval_key",
    "outcome",
    "code",
    "subject",
    "timedout",
    "voters",
    "result",
    "attachments",
    "explanation",
    "reminded_at",
    "asked_at",
    "escalated_at",
)


def report_decision(
    session: RequestSession, decided: DecidedRequest, outcome: str, code: str | None = None
) -> None:
    """Record an answer that ends the request, and tell listeners and users.

    :param code: The name of the error with which the answer fails the task, if it does.
    """
    answer = decided.answer
    session.task.hitl_summary_extra.update(
        chosen_options=list(answer.chosen_options),
        params_input=answer.params_input,
        responded_by_user=answer.respondent.model_dump() if answer.respondent else None,
        responded_at=answer.responded_at.isoformat() if answer.responded_at else None,
    )
    report_outcome(session, decided.state, outcome, code, answer, timedout=decided.timedout)
    votes = outcomes.list_final_votes(decided.state, answer)
    session.records[keys.XCom.VOTES] = outcomes.serialize_votes(votes)
    session.records.update(outcome=outcome, comment=answer.comment)


def end_by_timeout(
    session: RequestSession,
    state: RequestState,
    reason: str,
    *,
    is_skipped: bool = False,
    explanation: str = "",
    event: Mapping[str, Any] | None = None,
) -> NoReturn:
    """Record a timeout that chooses nothing, and fail or skip the task.

    :param explanation: Why the default was not applied.
    :param event: The error event, if a subclass may raise its own exception for it.
    """
    session.task.hitl_summary_extra["error_type"] = "timeout"
    error_code = None if is_skipped else HumanTimeout.__name__
    report_outcome(session, state, "timed_out", error_code, timedout=True, explanation=explanation)
    if is_skipped:
        raise AirflowSkipException(f"Request {state.approval_key!r} timed out.")
    if event is not None:
        session.task._call_error_hook(event)
    raise HumanTimeout(state.approval_key, reason)


def end_by_withdrawal(
    session: RequestSession, state: RequestState, requester: Respondent, note: str | None
) -> NoReturn:
    """Record a withdrawal, and fail the task."""
    session.task.hitl_summary_extra["error_type"] = WITHDRAWN_ERROR_TYPE
    withdrawal = Answer(chosen_options=(), respondent=requester, comment=note)
    report_outcome(session, state, "withdrawn", RequestWithdrawn.__name__, withdrawal)
    raise RequestWithdrawn(state.approval_key, requester.name)


def end_by_superseding(session: RequestSession, state: RequestState, run_id: str, *, fails: bool) -> NoReturn:
    """Record that a newer run was approved, and fail or skip the task."""
    report_outcome(session, state, "superseded", RequestSuperseded.__name__ if fails else None)
    error_class = RequestSuperseded if fails else AirflowSkipException
    raise error_class(f"Request {state.approval_key!r} was superseded by run {run_id}.")


def push_votes(session: RequestSession, state: RequestState, *, is_rejected: bool = False) -> None:
    """Publish the votes so far."""
    secret_fields = suspend.list_secret_fields(state)
    vote_progress = compute_progress(state, secret_fields=secret_fields)
    if vote_progress is not None:
        session.log.info(
            "%s", describe_tally(state, secret_fields) if is_rejected else vote_progress.sentence
        )
    session.context["ti"].xcom_push(key=keys.XCom.VOTES, value=outcomes.serialize_votes(state.votes))
    comms.push_to_database(session.context["ti"], keys.XCom.VOTED_ON, state.digest)


def report_outcome(
    session: RequestSession,
    state: RequestState,
    outcome: str,
    code: str | None,
    answer: Answer | None = None,
    *,
    timedout: bool = False,
    explanation: str = "",
) -> None:
    """Write the outcome to XComs, the run's note, the metrics and the trace, and send notifications.

    Call this before raising.

    :param explanation: Why a timeout did not apply the default.
    """
    request_args = session.arguments
    context = session.context
    ti = context["ti"]
    pushed_answer = answer if request_args.do_xcom_push else None
    record = outcomes.build_record(state, outcome, code, pushed_answer, timedout=timedout)
    if comms.is_task_running(context):
        record["ti_id"] = str(ti.id)  # Tells a summary whether the task was cleared since.
    record["voters"] = outcomes.list_voters(state, answer)
    session.task.hitl_summary_extra["voters"] = record["voters"]
    if explanation:
        record["explanation"] = explanation
    record.update(_describe_result_and_files(state, outcome))
    if comms.get_map_index(ti) >= 0:
        from airflow_handoff._request.downstream import skipping

        # An ApprovalOperator that fails on a rejection still returns the answer.
        returns_rejection = outcome == "rejected" and not getattr(context.get("task"), "_withholds", False)
        skipping.record_tasks_with_same_indexes(
            context, has_failed_with_result=returns_rejection and code is not None
        )
        if outcome in _UNANSWERED_OUTCOMES and request_args.do_xcom_push:
            ti.xcom_push(key="outcome", value=outcome)  # Airflow's own reference would omit this item.
    ti.xcom_push(key=keys.XCom.OUTCOME, value=record)
    if comms.has_custom_xcom_backend():
        summary = {name: record[name] for name in _SUMMARY_FIELDS if name in record}
        comms.push_to_database(ti, keys.XCom.OUTCOME_SUMMARY, summary)
    if request_args.note_on_run:
        _add_outcome_note(ti, state, outcomes.describe_outcome(state, outcome, answer, timedout=timedout))
    metrics.increment_counter(telemetry.FINISHED_METRIC, {"kind": state.kind, "outcome": outcome})
    if state.events:
        telemetry.emit_request_span(context, state, outcome, answer, timedout=timedout, error=code)
    if session.policy.fields.get("supersede") and outcome in APPROVED_OUTCOMES:
        try:
            plugin_calls.resume_older_requests(ti, state.approval_key)  # They then cancel themselves.
        except Exception as error:
            session.log.warning("Older requests will be cancelled only when they next resume: %s", error)
    session.notifications.announce_outcome(state, outcome, answer, timedout=timedout, explanation=explanation)


def _describe_result_and_files(state: RequestState, outcome: str) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    # The audit log needs the result if it may differ from the one that the API server has seen, if any.
    is_decided_by_rule = outcome.endswith("_by_rule")
    if state.result is not None and (
        state.result.edited or state.result.comparison or state.table or is_decided_by_rule
    ):
        omitted_fields = None if state.table else {"table"}
        fields["result"] = state.result.model_dump(mode="json", exclude=omitted_fields)
    if state.attachments:
        fields["attachments"] = [file.model_dump() for file in state.attachments]
    return fields


def _add_outcome_note(ti: RuntimeTaskInstanceProtocol, state: RequestState, outcome_text: str) -> None:
    from airflow_handoff.hitl.presentation import text

    index = comms.get_map_index(ti)
    label = state.approval_key if index < 0 else f"{state.approval_key} {index}"
    note = " ".join(f"{label}: {outcome_text}".split())
    plugin_calls.add_run_note(ti, text.escape_markdown(note))
