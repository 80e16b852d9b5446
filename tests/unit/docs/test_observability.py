"""The observability docs and dashboard match the emitted telemetry."""

from __future__ import annotations

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from airflow_handoff._airflow import metrics
from airflow_handoff._request import telemetry as requests
from airflow_handoff.coordinators import telemetry as programs
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.state import EventName
from airflow_handoff.hitl.verdict import Counted, Rejected, Revised
from airflow_handoff.server.services import telemetry as answers
from airflow_handoff.server.services.tasks import starts

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "reference/telemetry.md").read_text()
FOLDER = DOCS / "observability"
METRICS = {
    answers.PENDING: ("gauge", ["dag_id"]),
    answers.OLDEST: ("gauge", ["dag_id"]),
    answers.ABANDONED: ("gauge", ["dag_id"]),
    answers.ANSWERS: ("counter", ["channel", "outcome"]),
    answers.WAITED: ("histogram", ["kind"]),
    answers.REFUSED: ("counter", ["reason"]),
    answers.HELD: ("counter", ["why"]),
    starts.STOPPED_METRIC: ("counter", ["dag_id", "state", "reason"]),
    requests.FINISHED_METRIC: ("counter", ["kind", "outcome"]),
    requests.UNDELIVERED_METRIC: ("counter", ["kind"]),
    programs.RUN_COUNT_METRIC: ("counter", ["coordinator", "state"]),
    programs.LAUNCH_TIME_METRIC: ("histogram", ["coordinator"]),
}


def test_the_table_lists_each_metric() -> None:
    """With its type and its tags, and a unit."""
    rows = re.findall(r"^\| `(handoff\.\w+)` \| (\w+) \| (\w+) \| (.*?) \|", PAGE, re.M)
    assert {name: (kind, re.findall(r"`(\w+)`", tags)) for name, kind, _, tags in rows} == METRICS
    assert all(unit for _, _, unit, _ in rows)


def test_the_table_lists_each_event() -> None:
    """All request events are documented."""
    listed = set(re.findall(r"^\| `(\w+)` \| +(?:`handoff|\|)", PAGE, re.M))
    assert listed == set(EventName.__args__)


def test_a_request_for_changes_is_counted_as_such(monkeypatch) -> None:
    """It does not close the request."""
    sent: list[dict[str, str]] = []
    monkeypatch.setattr(metrics, "increment_counter", lambda name, tags: sent.append(tags))
    vote = Vote(chosen_options=("Reject",))
    request = SimpleNamespace(state=None, record=SimpleNamespace(row=None))
    for decided in (Counted(vote, (vote,)), Rejected(vote, (vote,)), Revised(vote, (vote,))):
        answers.count_accepted_answer(
            request, SimpleNamespace(channel="page", chosen_options=("Reject",)), decided
        )
    assert [tags["outcome"] for tags in sent] == ["voted", "rejected", "revised"]


def prometheus(name: str) -> str:
    """Return what a metric is called in Prometheus, by OpenTelemetry's rules."""
    ending = {"counter": "_total", "histogram": "_milliseconds"}.get(METRICS[name][0], "")
    return f"airflow_{name.replace('.', '_')}{ending}"


def test_the_dashboard_shows_each_metric() -> None:
    """The queries themselves are tested separately."""
    text = (FOLDER / "handoff.json").read_text()
    assert not [name for name in METRICS if prometheus(name) not in text]


def test_the_mapping_for_statsd_gives_the_same_names() -> None:
    """A mapping for each metric, with its tags in the order in which they are appended."""
    mappings = yaml.safe_load((FOLDER / "statsd_mapping.yaml").read_text())["mappings"][:-1]
    reported = {one["match"]: (one["name"], list(one["labels"])) for one in mappings}
    assert reported == {
        f"airflow.{name}{'.*' * len(tags)}": (prometheus(name), tags) for name, (_, tags) in METRICS.items()
    }


class Recorder:
    """Stands for Airflow's metrics, which are set up once in a process."""

    def __init__(self) -> None:
        self.sent: list[tuple[str, dict[str, str]]] = []

    def incr(self, stat: str, *, tags: dict[str, str]) -> None:
        """Keep a counter."""
        self.sent.append((stat, tags))

    def gauge(self, stat: str, value: float, *, tags: dict[str, str]) -> None:
        """Keep a gauge."""
        self.sent.append((f"{stat}={value:g}", tags))


@pytest.mark.parametrize(
    ("tagged", "sent"),
    [
        (True, [("n", {"a": "x.y", "b": "z z"}), ("g=1", {"a": "x"})]),
        (False, [("n", {}), ("n.x__y.z_z", {}), ("g=1", {}), ("g.x=1", {})]),
    ],
)
def test_backends_with_and_without_tags(
    tagged: bool, sent: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A backend with tags sums the parts itself; plain StatsD gets a total and parts by their names."""
    recorder = Recorder()
    monkeypatch.setattr(metrics, "is_enabled", lambda: True)
    monkeypatch.setattr(metrics, "_get_stats_client", lambda: recorder)
    monkeypatch.setattr(metrics, "_supports_tags", lambda: tagged)
    metrics.increment_counter("n", {"a": "x.y", "b": "z z"})
    metrics.set_gauge("g", 1, {})
    metrics.set_gauge("g", 1, {"a": "x"})
    assert recorder.sent == sent


def test_telemetry_errors_are_contained(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """They never fail an answer or a task."""

    def broken() -> Any:
        raise OSError("no network")

    monkeypatch.setattr(metrics, "is_enabled", lambda: True)
    monkeypatch.setattr(metrics, "_get_stats_client", broken)
    metrics.increment_counter("n", {})
    assert "could not be sent" in caplog.text
