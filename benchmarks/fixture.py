"""Compare the CPU time of tests with the ``human`` fixture between this checkout and an earlier one."""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

TEST_FILE = """
import json
import time
from pathlib import Path

import pytest

seconds = {}


def build_dag(items):
    from airflow.sdk import DAG, task
    from airflow_handoff.operators.hitl import ApprovalOperator

    @task
    def pay(item): ...

    with DAG("expense") as dag:
        if items:
            ApprovalOperator.partial(task_id="approve").expand(subject=items) >> pay.expand(item=items)
        else:
            ApprovalOperator(task_id="approve", subject="Pay?") >> pay("A")
    return dag


@pytest.mark.parametrize("name", ["first", *range(8), "batch"])
def test_expense(human, name):
    started_at = 0 if name == "first" else time.process_time()
    items = [f"Item {number}" for number in range(30)] if name == "batch" else []
    for _ in items or [None]:
        human.will("approve", "Approve")
    assert set(human.run(build_dag(items)).states.values()) == {"success"}
    seconds[name] = time.process_time() - started_at
    Path("seconds.json").write_text(json.dumps(seconds))
"""


def measure_seconds(checkout: Path) -> dict[str, float]:
    """Run the tests in a new project with the provider of *checkout*, and return their CPU time."""
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder)
        (project / "test_expense.py").write_text(TEST_FILE)
        environment = os.environ | {
            "AIRFLOW_HOME": folder,
            "PYTHONPATH": str(checkout.resolve() / "provider"),
        }
        command = [sys.executable, "-m", "pytest", "-q", "-p", "no:randomly", "-p", "no:asyncio"]
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        for selection in (["-k", "first"], []):  # The first run compiles the modules.
            subprocess.run(
                [*command, *selection], cwd=project, env=environment, check=True, stdout=sys.stderr
            )
        seconds = json.loads((project / "seconds.json").read_text())
    return {
        "The first test, with pytest's start": seconds.pop("first"),
        "A batch of 30": seconds.pop("batch"),
        "Each further test": statistics.mean(seconds.values()),
    }


def main() -> None:
    """Print both times and their ratio."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", type=Path, help="The earlier checkout.")
    before = measure_seconds(parser.parse_args().baseline)
    after = measure_seconds(Path(__file__).resolve().parents[1])
    for name, seconds in after.items():
        print(f"{name}: {before[name]:.2f} s before, {seconds:.2f} s now, ratio {seconds / before[name]:.2f}")


if __name__ == "__main__":
    main()
