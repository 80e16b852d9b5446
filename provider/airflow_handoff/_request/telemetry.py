"""Tracing and metrics for requests.

Only metadata is emitted: IDs, channels, outcomes, timestamps and counts. Subjects, bodies, options, form
values, comments and payloads never are.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import traces
from airflow_handoff.compat import comms
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import EventName, RequestState, TraceEvent

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

#: The span that covers a request from creation to resume.
REQUEST_SPAN = "handoff.request"
#: Incremented when a request finishes, tagged by kind and outcome.
FINISHED_METRIC = "handoff.requests"
#: Incremented when no assignee could be notified.
UNDELIVERED_METRIC = "handoff.untold"
#: The span attribute for each event's detail. Other events have no detail.
_DETAIL_ATTRIBUTES: dict[str, str] = {
    "notified": "handoff.notifiers",
    "reminded": "handoff.reminder",
    "escalated": "handoff.level",
    "answered": "handoff.channel",
    "voted": "handoff.channel",
    "refused": "handoff.reason",
}


def record_event(state: RequestState, name: EventName, detail: object = "") -> RequestState:
    """Append an event to the state if tracing is enabled.

    :param detail: A code or number. Never user-provided text.
    """
    if not traces.is_recording():
        return state
    state = state.add_event(TraceEvent(at=datetime.now(UTC), name=name, detail=str(detail)))
    if state.asked_in:
        return state
    return state.model_copy(update={"asked_in": traces.get_current_traceparent()})


def record_opening(context: Context, state: RequestState) -> RequestState:
    """Record the ``asked`` event and the span of the task that opened the request."""
    state = record_event(state, "asked")
    if state.asked_in or not traces.is_recording():
        return state
    # On Airflow 3.1, the task's span belongs to the scheduler and not to the task process.
    carrier = getattr(context["ti"], "context_carrier", None) or {}
    return state.model_copy(update={"asked_in": carrier.get("traceparent")})


def emit_request_span(
    context: Context,
    state: RequestState,
    outcome: str,
    answer: Answer | None,
    *,
    timedout: bool,
    error: str | None = None,
) -> None:
    """Emit the span of a finished request."""
    opening_event = next((event for event in state.events if event.name == "asked"), None)
    if opening_event is None or not traces.is_recording():
        return
    ti: Any = context["ti"]
    now = datetime.now(UTC)
    carrier, links = _find_parent_and_links(ti, state)
    span = traces.start_span(
        REQUEST_SPAN,
        carrier=carrier,
        links=links,
        start=state.events[0].at,
        attributes={
            "airflow.dag_id": ti.dag_id,
            "airflow.dag_run.run_id": ti.run_id,
            "airflow.task_id": ti.task_id,
            "airflow.task_instance.map_index": comms.get_map_index(ti),
            "airflow.task_instance.try_number": ti.try_number,
            "handoff.kind": state.kind,
            "handoff.outcome": outcome,
            "handoff.timed_out": timedout,
            "handoff.round": state.round,
            "handoff.votes": len(state.votes),
        },
    )
    for event in state.events:
        attribute_name = _DETAIL_ATTRIBUTES.get(event.name)
        attributes = {}
        if attribute_name and event.detail:
            attributes[attribute_name] = event.detail
        traces.add_span_event(span, event.name, attributes, event.at)
    if answer is not None and answer.responded_at is not None and not timedout:
        waited_seconds = (answer.responded_at - opening_event.at).total_seconds()
        channel = answer.channel or state.channel or "airflow"
        traces.add_span_event(
            span,
            "answered",
            {"handoff.channel": channel, "handoff.waited_seconds": waited_seconds},
            answer.responded_at,
        )
    traces.add_span_event(span, "resumed", {}, now)
    traces.end_span(span, timestamp=now, error=error)


def _find_parent_and_links(ti: RuntimeTaskInstanceProtocol, state: RequestState) -> tuple[Any, list[str]]:
    """Return the carrier of the request's parent span, and the spans of the task that it links to."""
    carrier = getattr(ti, "context_carrier", None)
    if (resuming_span := traces.get_current_traceparent()) is not None:
        return carrier, [span for span in dict.fromkeys((state.asked_in, resuming_span)) if span]
    # On Airflow 3.1, the task process has no span to link to. It does not even get a parent if it resumes
    # before the scheduler has seen it defer.
    if not carrier and state.asked_in:
        carrier = {"traceparent": state.asked_in}
    return carrier, []
