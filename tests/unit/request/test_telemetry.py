"""The span of a request belongs to its task."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import NonRecordingSpan, SpanContext, use_span

from airflow_handoff._airflow import traces
from airflow_handoff._request import telemetry
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState

ASKED, RESUMED = (f"00-{'a' * 32}-{digit * 16}-01" for digit in "bc")


def context(traceparent: str | None) -> Any:
    """Return an Airflow 3.1 task context, optionally with the scheduler's span."""
    carrier = {"traceparent": traceparent} if traceparent else {}
    ids = {"dag_id": "d", "run_id": "r", "task_id": "t", "map_index": -1, "try_number": 1}
    return {"ti": SimpleNamespace(context_carrier=carrier, **ids)}


@pytest.mark.parametrize(
    ("reported", "parent"), [(RESUMED, RESUMED), (None, ASKED)], ids=["reported", "not yet reported"]
)
def test_a_request_belongs_to_its_task(
    monkeypatch: pytest.MonkeyPatch, reported: str | None, parent: str
) -> None:
    """This holds even if the task resumes before the scheduler sees its first process exit."""
    provider, sent = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(sent))
    monkeypatch.setattr(traces, "_get_tracer_provider", lambda: provider)
    asked = Question(subject="Go?", options=("yes",))
    state = telemetry.record_opening(
        context(ASKED), RequestState(approval_key="k", kind="hitl", question=asked)
    )
    telemetry.emit_request_span(context(reported), state, "answered", None, timedout=False)
    (span,) = sent.get_finished_spans()
    assert span.parent is not None
    assert f"{span.parent.span_id:016x}" == parent.split("-")[2]
    assert not span.links, "its processes have no spans"


def test_a_span_inherited_from_the_scheduler_is_ignored(monkeypatch):
    """On Airflow 3.1, a LocalExecutor worker keeps the context of the last task before its fork."""
    monkeypatch.setattr(traces, "_get_tracer_provider", TracerProvider)
    monkeypatch.setattr(traces, "HAS_GLOBAL_TRACER", False)
    with use_span(NonRecordingSpan(SpanContext(trace_id=1, span_id=2, is_remote=False))):
        assert traces.get_current_traceparent() is None


@pytest.mark.parametrize(("error", "status"), [("HumanRejected", "ERROR"), (None, "UNSET")])
def test_span_status_reports_a_failed_request(
    monkeypatch: pytest.MonkeyPatch, error: str | None, status: str
) -> None:
    """It has the outcome's code. A successful request has no status."""
    provider, sent = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(sent))
    monkeypatch.setattr(traces, "_get_tracer_provider", lambda: provider)
    asked = Question(subject="Go?", options=("yes",))
    state = telemetry.record_opening(
        context(ASKED), RequestState(approval_key="k", kind="hitl", question=asked)
    )
    telemetry.emit_request_span(context(ASKED), state, "rejected", None, timedout=False, error=error)
    (span,) = sent.get_finished_spans()
    assert (span.status.status_code.name, span.status.description) == (status, error)
