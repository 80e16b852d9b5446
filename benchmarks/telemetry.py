"""Measure the overhead of traces and metrics when they are disabled: ``make bench-telemetry``.

Requests run through Airflow's task runner, alternately with the telemetry code and with no-ops. Processes,
the database and the network are mocked, because they would hide small differences. Including the API server's
share, the overhead must be at most 2%.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import logging
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import save_results  # noqa: E402
from scripts.environment import VERSIONS  # noqa: E402

LIMIT = 1.02


@contextlib.contextmanager
def disable_telemetry() -> Iterator[None]:
    """Replace the telemetry functions with no-ops."""
    from airflow_handoff._request import telemetry

    def ignore_event(state: Any, name: str, detail: object = "", *, at: Any = None) -> Any:
        return state

    with (
        mock.patch.object(telemetry, "record_event", ignore_event),
        mock.patch.object(telemetry, "emit_request_span", return_value=None),
    ):
        yield


def measure_pairs(rounds: int) -> dict[str, float]:
    """Return the median seconds per request, measured in this process."""
    from airflow.sdk import DAG
    from dev.harness import mock_supervisor

    from airflow_handoff.operators.hitl import ApprovalOperator

    logging.disable(logging.CRITICAL)
    with DAG("bench", schedule=None):
        task = ApprovalOperator(task_id="gate", subject="Go?", body="A body.")

    def measure_request() -> float:
        with mock_supervisor() as driver:
            began = time.perf_counter()
            ended = driver.answer(task, "Approve")
            took = time.perf_counter() - began
        assert ended.state == "success", ended.error
        return took

    took: dict[str, list[float]] = {"with": [], "without": []}
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        for number in range(rounds + 20):
            # Alternate which side runs first.
            for side in ("with", "without") if number % 2 else ("without", "with"):
                with disable_telemetry() if side == "without" else contextlib.nullcontext():
                    spent = measure_request()
                if number >= 20:
                    took[side].append(spent)
    found = {side: statistics.median(times) for side, times in took.items()}
    return {**found, "server": _measure_server(rounds)}


def _measure_server(rounds: int) -> float:
    """Return the API server's telemetry time for one delayed answer, in seconds."""
    from datetime import datetime, timezone
    from types import SimpleNamespace

    from airflow_handoff.server.services import telemetry

    row = SimpleNamespace(created_at=datetime.now(timezone.utc))
    state = SimpleNamespace(kind="approval", events=(), asked_at=None)
    request: Any = SimpleNamespace(state=state, record=SimpleNamespace(row=row))
    given: Any = SimpleNamespace(channel="page", chosen_options=("Approve",))
    times = []
    for _ in range(rounds):
        began = time.perf_counter()
        telemetry.count_delayed_answer("settling")
        telemetry.count_accepted_answer(request, given, None)
        times.append(time.perf_counter() - began)
    return statistics.median(times)


def main() -> int:
    """Run the benchmark on each version, save the results and check the target."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=300, help="pairs on each version")
    parser.add_argument("--here", action="store_true", help="measure in this environment and print JSON")
    options = parser.parse_args()
    if options.here:
        print(json.dumps(measure_pairs(options.rounds)))
        return 0
    result = {}
    for version in VERSIONS:
        python = ROOT / f".venv-{version}" / "bin" / "python"
        kept = {k: v for k, v in os.environ.items() if not k.startswith(("AIRFLOW__", "OTEL_"))}
        command = [str(python), __file__, "--here", "--rounds", str(options.rounds)]
        done = subprocess.run(command, env=kept, capture_output=True, text=True, check=False)
        if done.returncode:
            print(done.stderr)
            return 2
        found = json.loads(done.stdout.splitlines()[-1])
        ratio = (found["with"] + found["server"]) / found["without"]
        result[version] = {
            "request_ms": round(found["with"] * 1e3, 3),
            "request_without_ms": round(found["without"] * 1e3, 3),
            "server_us": round(found["server"] * 1e6, 1),
            "ratio": round(ratio, 4),
        }
        print(f"{version}: {result[version]} (limit {LIMIT})", flush=True)
    save_results("telemetry", {"rounds": options.rounds, "limit": LIMIT, **result})
    return 0 if all(figures["ratio"] <= LIMIT for figures in result.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
