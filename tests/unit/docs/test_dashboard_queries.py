"""Evaluate the dashboard's queries for worker counters with Prometheus."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

DASHBOARD = Path(__file__).parents[3] / "docs" / "observability" / "handoff.json"


@pytest.mark.slow
@pytest.mark.needs("promtool")
@pytest.mark.parametrize("name", ["requests", "untold", "foreign_tasks"])
@pytest.mark.parametrize(
    "series",
    [["_x17 1x3"] * 5 + ["_x18 1"] * 5 + ["1x20"], ["100+2x20"]],
    ids=["one series per task process", "one shared series"],
)
def test_dashboard_counts_ten_events(name: str, series: list[str], tmp_path: Path) -> None:
    """With OpenTelemetry, each task process starts a series at 1, which ``increase()`` alone ignores."""
    metric = f"airflow_handoff_{name}_total"
    panels = json.loads(DASHBOARD.read_text())["panels"]
    (query,) = [target["expr"] for panel in panels for target in panel["targets"] if metric in target["expr"]]
    inputs = [{"series": f'{metric}{{instance="{n}"}}', "values": values} for n, values in enumerate(series)]
    check = {
        "expr": query.replace("$__rate_interval", "5m"),
        "eval_time": "20m",
        "exp_samples": [{"labels": "{}", "value": 10}],
    }
    file = tmp_path / "test.yaml"
    file.write_text(
        json.dumps({"tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [check]}]})
    )
    result = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
