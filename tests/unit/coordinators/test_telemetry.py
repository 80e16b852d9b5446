"""The span and the metrics of a program that a coordinator runs, around Airflow's real supervisor."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode

from airflow_handoff._airflow import metrics
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> InMemorySpanExporter:
    """Capture this test's spans."""
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    return exporter


@pytest.fixture
def counted(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, dict[str, str]]]:
    """Capture metrics. Airflow configures its own only once per process."""
    kept: list[tuple[str, dict[str, str]]] = []

    def timing(name: str, took: timedelta, tags: dict[str, str]) -> None:
        assert timedelta(0) < took < timedelta(seconds=30)
        kept.append((name, tags))

    monkeypatch.setattr(metrics, "increment_counter", lambda name, tags: kept.append((name, tags)))
    monkeypatch.setattr(metrics, "record_duration", timing)
    return kept


def program(spans: InMemorySpanExporter) -> Any:
    """Return the only span of a program."""
    (span,) = [one for one in spans.get_finished_spans() if one.name == "handoff.program"]
    return span


def test_program_span(stage: Any, spans: Any, counted: Any) -> None:
    """The span has launch, exit and message data, and its context is in the program's environment."""
    stage.api.variables["source"] = "a value"
    body = """
    print("in", os.environ.get("TRACEPARENT"), flush=True)
    ask("GetVariable", key="source")
    succeed()
    """
    result = stage.script(body)
    assert result.state == "success", result.text
    span = program(spans)
    where = span.get_span_context()
    assert any(f"in 00-{where.trace_id:032x}-{where.span_id:016x}-" in line for line in result.lines())
    assert [event.name for event in span.events] == ["launched", "connected", "exited"]
    assert span.events[-1].attributes == {"process.exit.code": 0}
    assert span.attributes["handoff.requests"] == 2
    assert span.attributes["handoff.bytes_received"] > 0
    assert span.attributes["handoff.bytes_sent"] > 0
    assert (span.attributes["airflow.dag_id"], span.attributes["handoff.state"]) == ("d", "success")
    tags = {"coordinator": "ScriptCoordinator"}
    assert ("handoff.foreign_launch", tags) in counted
    assert ("handoff.foreign_tasks", {**tags, "state": "success"}) in counted
    assert "a value" not in span.to_json()
    assert span.status.status_code is StatusCode.UNSET


def test_failure_sets_span_status(stage: Any, spans: Any, counted: Any) -> None:
    """A backend finds failures by the status of their spans."""
    assert stage.script('raise SystemExit("no")').state == "failed"
    status = program(spans).status
    assert (status.status_code, status.description) == (StatusCode.ERROR, "failed")


def test_program_that_never_connects_is_counted_too(stage: Any, spans: Any, counted: Any) -> None:
    """It counts as failed, without an exit code if it was stopped."""
    result = stage.script("import time; time.sleep(60)", plain=True, task_startup_timeout=0.5)
    assert result.state == "failed"
    span = program(spans)
    assert [event.name for event in span.events] == ["launched", "exited"]
    assert span.attributes["handoff.state"] == "failed"
    assert counted == [("handoff.foreign_tasks", {"coordinator": "ScriptCoordinator", "state": "failed"})]


def test_environment_is_unchanged_without_collector(stage: Any) -> None:
    """The program gets no OpenTelemetry variables."""
    result = stage.script('print("in", os.environ.get("TRACEPARENT"), flush=True); succeed()')
    assert "in None" in result.lines()
