"""Traces, metrics and logs of a run."""

from __future__ import annotations

import json
import time
from functools import partial
from typing import Any, get_args

import httpx
import pytest
from dev.rest import StackError
from tests.collector import Collector, Span
from tests.system.keys import LINK_KEY

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.hitl.state import EventName

MARKER = "MARKER"
#: Where Airflow's audit log keeps what a user or a timeout has chosen, see docs/operations/observability.md.
DOCUMENTED = {
    ("late", "handoff_outcome"): {"chosen_options"},
    ("gate", "handoff_answer"): {"changed", "changes", "chosen_options", "params_input", "comment", "votes"},
    ("gate", "update_hitl_detail"): {"chosen_options", "params_input"},
}


@pytest.mark.run("telemetry_events")
def test_run_emits_telemetry(run: Any, collector: Collector) -> None:
    """Traces and StatsD receive every event, but no user input."""
    play(run)
    wait_for_spans(run, collector)
    check_spans(run, collector)
    check_metrics(run, collector)
    check_nothing_is_disclosed(run, collector)


def play(run: Any) -> None:
    """Send valid answers, invalid answers and callbacks, each containing the marker."""
    for task_id, event in (("gate", "escalated"), ("slow", "reminded")):
        reported = partial(_has_notified, run, task_id, event)
        run.stack.until(f"{task_id} to be {event}", reported, timeout=300)
    assert answer(run, "alice", {"field": f"{MARKER} that is too long" * 3}) == 400
    assert answer(run, "alice", {"field": f"{MARKER} value", "comment": f"{MARKER} comment"}) == 200
    assert post(run, "early", "success", {f"{MARKER} name": f"{MARKER} early"}) == 200
    # The escalation target approves the same values.
    assert answer(run, "bob", {"field": f"{MARKER} value"}) == 200
    assert answer(run, "alice", task_id="slow") == 200
    assert post(run, "paid", "success", {f"{MARKER} name": 1}) == 400
    assert post(run, "paid", "progress") == 200
    assert post(run, "paid", "success", f"{MARKER} payload") == 200
    assert post(run, "lost", "fatal", {f"{MARKER} name": f"{MARKER} reason"}) == 200
    assert run.wait_run() == "success"


def _has_notified(run: Any, task_id: str, event: str) -> bool:
    assert run.states()[task_id] != "failed", run.describe()
    return f"NOTIFIED {event}" in run.task_log(task_id)


def answer(run: Any, user: str, form: dict[str, str] | None = None, task_id: str = "gate") -> int:
    """Approve; return the status."""

    def final() -> int | None:
        status = run.answer(task_id, "Approve", form, user=user).status_code
        return None if status == 409 else status

    found: int = run.stack.until(f"an answer to {user}", final)
    return found


def post(run: Any, key: str, status: str, payload: Any = None) -> int:
    """Post to a callback with a signature; return the status."""
    body = json.dumps({"status": status, "payload": payload, "message": f"{MARKER} message"}).encode()
    once = f"{MARKER} {key} {status}"
    secret = callback.create_sender_secret(LinkKeys.parse(LINK_KEY), Address(run.dag_id, run.run_id, key))
    headers = {
        "Handoff-Signature": callback.sign_body(secret, body, int(time.time()), once),
        "Idempotency-Key": once,
    }
    url = f"{run.stack.url}{run.route}/callbacks/{key}"
    return httpx.post(url, content=body, headers=headers, timeout=120, trust_env=False).status_code


def wait_for_spans(run: Any, collector: Collector) -> None:
    """Wait until the spans of this run's requests are there, and those that they belong to."""

    def complete() -> bool:
        spans, known = of_run(run, collector), {span.span_id for span in collector.spans}
        return len(spans) == 5 and all({span.parent_id, *span.links} <= known for span in spans)

    try:
        run.stack.until("the spans", complete)
    except StackError as error:
        reported = [(span.name, span.span_id, span.parent_id, span.links) for span in collector.spans]
        raise StackError(f"{error}\nthere are {reported}") from error


def check_spans(run: Any, collector: Collector) -> None:
    """Every event is in some span, and each span belongs to its task."""
    spans: dict[str, Span] = {span.attributes["airflow.task_id"]: span for span in of_run(run, collector)}
    assert {name for span in spans.values() for name in span.names()} == set(get_args(EventName))
    assert spans["gate"].event("refused")["handoff.reason"] == "invalid"
    assert "progressed" in spans["paid"].names()
    assert "timed_out" in spans["late"].names()
    names = {span.span_id: span.name for span in collector.spans}
    for task_id, span in spans.items():
        assert names[span.parent_id].removeprefix("task_run.") == task_id
        # The processes of 3.1's tasks have no spans.
        linked = set() if run.stack.version == "3.1" else {f"worker.{task_id}"}
        assert {names[link] for link in span.links} == linked


def of_run(run: Any, collector: Collector) -> list[Span]:
    """Return the spans of this run's requests."""
    return [
        span
        for span in collector.named("handoff.request")
        if span.attributes["airflow.dag_run.run_id"] == run.run_id
    ]


def check_metrics(run: Any, collector: Collector) -> None:
    """As plain StatsD lines, out of the api-server and the workers."""
    counted = {line.partition(":")[0].removeprefix("airflow.handoff.") for line in collector.metrics}
    assert counted >= {
        *("pending", f"pending.{run.dag_id}", "oldest_pending", f"oldest_pending.{run.dag_id}"),
        *("answers", "answers.airflow.voted", "answers.airflow.approved", "answers.callback.answered"),
        *("waited", "waited.approval", "waited.callback", "refused.invalid", "held.early"),
        *("requests.approval.approved", "requests.callback.received"),
    }


def check_nothing_is_disclosed(run: Any, collector: Collector) -> None:
    """Check that user content appears only in the documented audit log fields."""
    assert collector.raw
    assert not [sent for sent in collector.raw if MARKER.encode() in sent]
    assert MARKER not in (run.stack.home / "api-server.log").read_text(errors="replace")
    lines = run.stack.get("eventLogs", run_id=run.run_id, dag_id=run.dag_id, limit=100)["event_logs"]
    assert {"handoff_answer", "handoff_callback"} <= {line["event"] for line in lines}
    for line in lines:
        reported = json.loads(line["extra"] or "{}")
        # A snapshot has the Dag's text and a user's form input, but nothing that a callback sent.
        snapshot = json.dumps(reported.pop("question", None))
        for sent in ("name", "early", "payload", "reason", "message"):
            assert f"{MARKER} {sent}" not in snapshot, line
        allowed = DOCUMENTED.get((line["task_id"], line["event"]), set())
        assert MARKER not in json.dumps({key: reported[key] for key in reported if key not in allowed}), line
