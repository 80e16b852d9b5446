"""Compare the CPU time of ``handoff check`` with that of loading the same files into a ``DagBag``."""

from __future__ import annotations

import argparse
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benchmarks.common import describe_machine, save_results

DAG_FILE = """
from datetime import timedelta
from airflow.sdk import DAG, task
from airflow_handoff.operators.hitl import ApprovalOperator

@task
def work(value=None):
    return value

@task.branch
def choose(value):
    return "auto"

with DAG("{dag_id}"):
    last = None
    for number in range({stages}):
        def add(name, value=None, **arguments):
            return work.override(task_id=f"{{name}}_{{number}}", **arguments)(value)

        total = add("total", add("clean", add("fetch", last if {is_chain} else None)))
        branch = choose.override(task_id=f"choose_{{number}}")(total)
        review = ApprovalOperator(
            task_id=f"review_{{number}}", subject="Pay?", assigned_users=["ada", "bob", "cleo"],
            required_approvals=2, response_timeout=timedelta(days=2),
        )
        pay = add("pay", trigger_rule="none_failed_min_one_success")
        branch >> review >> add("prepare") >> pay
        branch >> add("auto") >> pay
        last = add("report", add("book", pay))
"""
LOAD = """
import sys
from airflow.dag_processing.dagbag import DagBag
bag = DagBag(sys.argv[1])
assert bag.dags and not bag.import_errors, bag.import_errors
"""
#: The number of files, the stages of ten tasks and one approval in each, and whether they are in sequence.
SCENARIOS = {"files": (100, 1, False), "parallel": (1, 100, False), "sequence": (1, 100, True)}


def measure_process(folder: str, *arguments: str) -> float:
    """Return the CPU seconds of a Python process that reads *folder*."""
    environment = os.environ | {"AIRFLOW_HOME": f"{folder}/home", "AIRFLOW__CORE__LOAD_EXAMPLES": "False"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(
        [sys.executable, *arguments, folder], env=environment, check=True, stdout=subprocess.DEVNULL
    )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_scenario(name: str, rounds: int) -> dict[str, float]:
    """Return the median CPU seconds of both commands, which alternate."""
    files, stages, is_chain = SCENARIOS[name]
    samples: dict[str, list[float]] = {"dagbag": [], "check": []}
    with tempfile.TemporaryDirectory() as folder:
        for number in range(files):
            source = DAG_FILE.format(dag_id=f"payments_{number}", stages=stages, is_chain=is_chain)
            Path(folder, f"payments_{number}.py").write_text(source)
        for _ in range(rounds):
            samples["dagbag"].append(measure_process(folder, "-c", LOAD))
            samples["check"].append(measure_process(folder, "-m", "airflow_handoff.cli", "check"))
    return {command: round(statistics.median(seconds), 2) for command, seconds in samples.items()}


def main() -> None:
    """Measure each scenario, and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    results = {name: measure_scenario(name, rounds) for name in SCENARIOS}
    print(results)
    save_results("check", {"machine": describe_machine(), **results})


if __name__ == "__main__":
    main()
