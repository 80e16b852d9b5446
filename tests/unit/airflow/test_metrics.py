"""Test the dashboard and alert queries against the Prometheus names of OpenTelemetry metrics."""

from __future__ import annotations

import importlib
import json
import re
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import Gauge, InMemoryMetricReader, Sum

from airflow_handoff._airflow import metrics
from airflow_handoff.compat.versions import HAS_TASK_METRICS

pytestmark = pytest.mark.compat

FOLDER = Path(__file__).parents[3] / "docs" / "observability"


@pytest.fixture
def series(monkeypatch: pytest.MonkeyPatch) -> Mapping[str, set[str]]:
    """The labels of every series that Handoff's metrics produce, by name."""
    place = "airflow._shared.observability.metrics" if HAS_TASK_METRICS else "airflow.metrics"
    logger: Any = importlib.import_module(f"{place}.otel_logger").SafeOtelLogger
    reader = InMemoryMetricReader()
    stats = logger(MeterProvider(metric_readers=[reader], shutdown_on_exit=False), "airflow")
    for name, value in {"is_enabled": True, "_supports_tags": True, "_get_stats_client": stats}.items():
        monkeypatch.setattr(metrics, name, lambda value=value: value)
    page = (FOLDER.parent / "reference/telemetry.md").read_text()
    for name, kind, tags in re.findall(
        r"^\| `(handoff\.\w+)` \| (\w+) \| \w+ \| (.*?) \|", page, re.MULTILINE
    ):
        labels = dict.fromkeys(re.findall(r"`(\w+)`", tags), "x")
        match kind:
            case "counter":
                metrics.increment_counter(name, labels)
            case "gauge":
                metrics.set_gauge(name, 1, labels)
            case _:
                metrics.record_duration(name, timedelta(seconds=1), labels)
    found: dict[str, set[str]] = {}
    for metric in reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics:  # type: ignore[union-attr]
        labels = set(metric.data.data_points[0].attributes or ())
        for name in in_prometheus(metric):
            found[name] = labels
    return found


def in_prometheus(metric: Any) -> list[str]:
    """Name the series of a metric by OpenTelemetry's rules for Prometheus: with its unit, or as a total."""
    name = metric.name.replace(".", "_") + {"ms": "_milliseconds"}.get(metric.unit, "")
    if isinstance(metric.data, Sum):
        return [f"{name}_total"]
    return [name] if isinstance(metric.data, Gauge) else [name, f"{name}_bucket"]


def expressions() -> list[str]:
    """Return each query of the dashboard and the alerts."""
    panels = json.loads((FOLDER / "handoff.json").read_text())["panels"]
    groups = yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"]
    shown = [target["expr"] for panel in panels for target in panel["targets"]]
    return shown + [rule["expr"] for group in groups for rule in group["rules"]]


def test_metric_names(series: Mapping[str, set[str]]) -> None:
    """Each query matches a series, however Airflow exports durations."""

    def finds(alternative: str) -> bool:
        names = re.findall(r"airflow_\w+", alternative)
        labels = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", alternative)))) - {"le"}
        return bool(names) and all(name in series and labels <= series[name] for name in names)

    for text in expressions():
        assert any(map(finds, text.split(" or "))), text
