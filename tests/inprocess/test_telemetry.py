"""Traces and metrics of a run, as a collector and a StatsD server get them, on each version of Airflow."""

from __future__ import annotations

import os
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest
import yaml
from tests.collector import Collector, collecting

from airflow_handoff.compat.versions import HAS_GLOBAL_TRACER

DAG = Path(__file__).parent / "dags" / "observed.py"
ANSWERS = [
    {
        "task": "gate",
        "choose": "Approve",
        "by": "ada",
        "after": 7200,
        "form": {"field": "MARKER value"},
        "comment": "MARKER comment",
    },
    {"task": "gate", "choose": "Approve", "by": "grace", "after": 14400, "form": {"field": "MARKER value"}},
    {"task": "late", "time_out": True},
    {"task": "paid", "call_back": {"MARKER name": "MARKER payload"}},
]


def played(home: Path, extra: dict[str, str]) -> str:
    """Run the HITL Dag in a subprocess and return its log."""
    answers = home / "answers.yaml"
    answers.write_text(yaml.safe_dump(ANSWERS), encoding="utf-16")  # as PowerShell's > does
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("AIRFLOW__", "OTEL_"))}
    done = subprocess.run(
        [Path(sys.executable).with_name("handoff"), "test", DAG, "--answers", answers],
        env={**kept, "AIRFLOW_HOME": str(home / "home"), **extra},
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stderr


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> tuple[Collector, str]:
    """The telemetry and log of one run."""
    with collecting() as collector:
        sent_to = collector.environment(legacy=not HAS_GLOBAL_TRACER)
        log = played(tmp_path_factory.mktemp("seen"), sent_to)
    return collector, log


@pytest.fixture(scope="module")
def seen(run: tuple[Collector, str]) -> Collector:
    """The telemetry of one run."""
    return run[0]


def test_a_request_is_one_span(seen: Collector) -> None:
    """It lasts from creation to resume, has all events, and is in the task's trace."""
    gate, late, paid = sorted(seen.named("handoff.request"), key=lambda span: span.start)
    assert gate.names() == [
        "notified",
        "asked",
        "reminded",
        "voted",
        "notified",  # ada's correction notifies the others.
        "asked",
        "escalated",
        "voted",
        "answered",
        "resumed",
    ]
    assert gate.event("voted")["handoff.channel"] == "answer"
    assert gate.event("answered")["handoff.waited_seconds"] == pytest.approx(14_400, abs=120)
    assert gate.event("escalated")["handoff.level"] == "1"
    assert gate.attributes["airflow.task_id"] == "gate"
    assert gate.attributes["handoff.outcome"] == "approved"
    assert gate.end - gate.start >= timedelta(hours=4)
    assert late.names() == ["asked", "timed_out", "resumed"]
    assert late.attributes["handoff.timed_out"] is True
    assert paid.names() == ["asked", "answered", "resumed"]
    assert (paid.attributes["handoff.kind"], paid.attributes["handoff.outcome"]) == ("callback", "received")


def test_a_program_is_one_span(seen: Collector) -> None:
    """It covers the launch, messages and exit, and its context is passed to the program."""
    (span,) = seen.named("handoff.program")
    assert span.names() == ["launched", "connected", "exited"]
    assert span.event("exited") == {"process.exit.code": 0}
    assert span.attributes["handoff.coordinator"] == "PythonCoordinator"
    assert span.attributes["handoff.state"] == "success"
    assert span.attributes["handoff.requests"] >= 1
    assert span.attributes["handoff.bytes_received"] > 0
    assert span.attributes["handoff.bytes_sent"] > 0


def test_the_program_gets_the_trace(run: tuple[Collector, str]) -> None:
    """Its TRACEPARENT names the span of its run."""
    collector, log = run
    (span,) = collector.named("handoff.program")
    assert f"00-{span.trace_id}-{span.span_id}-" in log, log[-2000:]


@pytest.mark.full
def test_without_a_collector_nothing_is_kept(tmp_path: Path) -> None:
    """The program receives no trace context, and otherwise runs normally."""
    assert "runs in ''" in played(tmp_path, {})


def test_the_metrics_of_a_run(seen: Collector) -> None:
    """Outcomes are sent as plain StatsD lines, in total and by tag value."""
    assert "airflow.handoff.requests:1|c" in seen.metrics
    assert seen.metrics.count("airflow.handoff.requests.approval.approved:1|c") == 1
    assert seen.metrics.count("airflow.handoff.requests.hitl.answered:1|c") == 1
    assert "airflow.handoff.foreign_tasks.PythonCoordinator.success:1|c" in seen.metrics
    assert any(line.startswith("airflow.handoff.foreign_launch.PythonCoordinator:") for line in seen.metrics)


def test_user_content_is_not_exported(seen: Collector) -> None:
    """No subject, body, option, field, default, value, comment or argument is in any span or metric."""
    assert seen.raw
    assert not [sent for sent in seen.raw if b"MARKER" in sent]
