"""Measure the parsing overhead of the decorators and the speed of the fixture: ``make bench-taskflow``.

Registering the decorators must slow down a Dag that does not use them by at most 5%. Thirty tests with the
``human`` fixture must take at most 60 seconds, excluding Airflow's startup.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import save_results  # noqa: E402
from scripts.environment import VERSIONS  # noqa: E402

PARSE_LIMIT, TESTS_LIMIT = 1.05, 60.0
TESTS = 30

WITHOUT = """
import airflow_handoff.get_provider_info as ours
named = ours.get_provider_info()
named.pop("task-decorators")
ours.get_provider_info = lambda: named
"""
WITH = """
import airflow_handoff.get_provider_info as ours
named = ours.get_provider_info()
"""
PARSE = """
import sys, time
began = time.perf_counter()
import airflow.sdk
from airflow.sdk import dag, task

@dag(schedule=None)
def plain():
    @task
    def one(): return 1
    @task
    def two(n): return n
    two(one())

plain()
print(time.perf_counter() - began, "airflow_handoff.decorators" in sys.modules)
"""
FILE = """
import pytest
from airflow.sdk import dag, task
from airflow_handoff.operators.hitl import ApprovalOperator


@dag(schedule=None)
def flow():
    @task.approval
    def draft():
        return 420

    @task
    def pay(amount):
        return amount

    gate = ApprovalOperator(task_id="gate", subject="Go?")
    gate >> pay(draft())


@pytest.mark.parametrize("number", range({tests}))
def test_flow(human, number):
    human.will("draft", "Approve")
    human.will("gate", "Approve" if number % 2 else "Reject")
    run = human.run(flow)
    assert run.states["pay"] == ("success" if number % 2 else "skipped")
"""


def main() -> int:
    """Run the benchmark, save the results, and return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=21, help="pairs of starts (default 21)")
    options = parser.parse_args()
    found: dict[str, object] = {"parsing": {}, "tests": {}}
    good = True
    for version in VERSIONS:
        python = ROOT / f".venv-{version}" / "bin" / "python"
        ratio = measure_parsing(python, options.rounds)
        seconds, start = measure_tests(python)
        found["parsing"][version] = ratio  # type: ignore[index]
        found["tests"][version] = {"tests_s": seconds, "start_s": start}  # type: ignore[index]
        print(
            f"Airflow {version}: parsing {ratio['ratio']:.3f} (limit {PARSE_LIMIT}); {TESTS} tests "
            f"{seconds:.1f} s (limit {TESTS_LIMIT:.0f}), plus {start:.1f} s startup",
            flush=True,
        )
        good &= ratio["ratio"] <= PARSE_LIMIT and seconds <= TESTS_LIMIT
    save_results("taskflow", found)
    return 0 if good else 1


def build_environment(folder: str) -> dict[str, str]:
    """Return an environment with a separate Airflow home."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    return {**kept, "AIRFLOW_HOME": folder}


def measure_parsing(python: Path, rounds: int) -> dict[str, float]:
    """Return the median parsing times with and without the decorators, and their ratio."""
    times: dict[str, list[float]] = {"with": [], "without": []}
    with tempfile.TemporaryDirectory() as folder:
        for number in range(rounds + 1):
            for name, before in (("with", WITH), ("without", WITHOUT)):
                done = subprocess.run(
                    [str(python), "-c", before + PARSE],
                    env=build_environment(folder),
                    capture_output=True,
                    text=True,
                    check=True,
                )
                seconds, loaded = done.stdout.split()[-2:]
                if loaded != "False":
                    raise SystemExit("the decorators were imported by a Dag that does not use them")
                if number:  # the first round fills caches
                    times[name].append(float(seconds))
    medians = {name: statistics.median(taken) for name, taken in times.items()}
    return {
        "with_s": medians["with"],
        "without_s": medians["without"],
        "ratio": medians["with"] / medians["without"],
    }


def measure_tests(python: Path) -> tuple[float, float]:
    """Return the duration of the tests and of Airflow's startup, in seconds."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "test_flow.py").write_text(FILE.format(tests=TESTS))
        began = time.perf_counter()
        done = subprocess.run(
            [str(python), "-m", "pytest", "-q", "-p", "no:cacheprovider"],
            cwd=folder,
            env=build_environment(folder),
            capture_output=True,
            text=True,
            check=False,
        )
        whole = time.perf_counter() - began
    if f"{TESTS} passed" not in done.stdout:
        raise SystemExit(done.stdout + done.stderr)
    start = float(re.search(r"started in ([0-9.]+) s", done.stdout)[1])  # type: ignore[index]
    return whole - start, start


if __name__ == "__main__":
    sys.exit(main())
