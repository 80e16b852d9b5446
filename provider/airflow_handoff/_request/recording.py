"""Record how a request has ended."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import metrics, plugin_calls
from airflow_handoff._request import outcomes, telemetry
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff._schema import keys
from airflow_handoff.compat import comms
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

#: The fields of an outcome that are also stored in the database if there is a custom XCom backend.
_SUMMARY_FIELDS = (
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


def record_outcome(
    request_args: RequestArguments,
    context: Context,
    state: RequestState,
    outcome: str,
    code: str | None,
    answer: Answer | None,
    *,
    timedout: bool,
    explanation: str = "",
) -> None:
    """Write the outcome to XComs, the run's note, the metrics and the trace.

    :param explanation: Why a timeout did not apply the default.
    """
    ti = context["ti"]
    pushed_answer = answer if request_args.do_xcom_push else None
    record = outcomes.build_record(state, outcome, code, pushed_answer, timedout=timedout)
    if comms.is_task_running(context):
        record["ti_id"] = str(ti.id)  # Tells a summary whether the task was cleared since.
    record["voters"] = outcomes.list_voters(state, answer)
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
    ti.xcom_push(key=keys.XCom.OUTCOME, value=record)
    if comms.has_custom_xcom_backend():
        summary = {name: record[name] for name in _SUMMARY_FIELDS if name in record}
        comms.push_to_database(ti, keys.XCom.OUTCOME_SUMMARY, summary)
    if request_args.note_on_run:
        _add_outcome_note(ti, state, outcomes.describe_outcome(state, outcome, answer, timedout=timedout))
    metrics.increment_counter(telemetry.FINISHED_METRIC, {"kind": state.kind, "outcome": outcome})
    if state.events:
        telemetry.emit_request_span(context, state, outcome, answer, timedout=timedout, error=code)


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
