"""Compare the CPU time of plain approvals, and of parsing their Dag file, with the standard operator."""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

import psutil
import sqlalchemy

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks import common  # noqa: E402
from dev.stack import NEWEST, Stack  # noqa: E402

DAGS = ROOT / "benchmarks" / "approval_dags"
PROVIDERS = ("standard", "handoff")
#: Like the Dag processor, this imports Airflow once, and parses each file in a fork.
PARSER = """
import gc, os, sys, time
import airflow.dag_processing.manager
from airflow.dag_processing.dagbag import DagBag

gc.freeze()
for path in sys.argv[1:]:
    if os.fork() == 0:
        began = time.process_time()
        assert DagBag(path).dags
        print("seconds", time.process_time() - began, flush=True)
        os._exit(0)
    assert os.wait()[1] == 0
"""


def measure_parsing(rounds: int) -> dict[str, float]:
    """Return the median CPU milliseconds of loading each Dag file."""
    paths = [str(DAGS / f"{provider}_approval.py") for provider in PROVIDERS] * (rounds + 1)
    with tempfile.TemporaryDirectory() as home:
        environment = os.environ | {"AIRFLOW_HOME": home, "AIRFLOW__CORE__LOAD_EXAMPLES": "False"}
        output = subprocess.check_output([sys.executable, "-c", PARSER, *paths], env=environment, text=True)
    samples = [float(line.split()[1]) for line in output.splitlines() if line.startswith("seconds ")]
    del samples[: len(PROVIDERS)]  # The first round writes the bytecode.
    return {
        provider: round(1000 * statistics.median(samples[index :: len(PROVIDERS)]), 1)
        for index, provider in enumerate(PROVIDERS)
    }


def read_used_seconds(stack: Stack) -> dict[str, float]:
    """Return the CPU time that the workers and the API server have used so far."""
    workers = psutil.Process(stack.pids["scheduler"]).children(recursive=True)
    server = common.list_process_trees(stack.pids["api-server"])
    return {
        "workers": common.read_cpu_seconds(workers, include_exited=True),
        "api_server": common.read_cpu_seconds(server, include_exited=True),
    }


def run_approval(stack: Stack, database: sqlalchemy.Engine, dag_id: str) -> dict[str, float]:
    """Trigger, approve and finish one run, and return its CPU seconds."""
    query = sqlalchemy.text("select task_id, state from task_instance where dag_id = :dag and run_id = :run")

    def read_states(prefix: str) -> dict[str, str]:
        with database.connect() as connection:  # Polling the API server would add to its time.
            rows = connection.execute(query, {"dag": dag_id, "run": run_id}).all()
        return {task_id: state for task_id, state in rows if task_id.startswith(prefix)}

    before = read_used_seconds(stack)
    run_id = stack.trigger(dag_id)
    stack.until("the requests", lambda: set(read_states("review").values()) == {stack.suspended_state})
    time.sleep(1.5)  # No user answers before the scheduler has seen the task's process exit.
    for task_id in read_states("review"):
        stack.answer(dag_id, run_id, task_id, "Approve", user="alice").raise_for_status()
    stack.until("the payments", lambda: set(read_states("pay").values()) == {"success"})
    time.sleep(0.5)  # The task's process exits after it has reported its state.
    return {name: seconds - before[name] for name, seconds in read_used_seconds(stack).items()}


def measure_runs(dag_suffix: str, rounds: int) -> dict[str, dict[str, float]]:
    """Return the median CPU seconds of a run with each provider, on a real Airflow."""
    samples: dict[str, list[dict[str, float]]] = {provider: [] for provider in PROVIDERS}
    with Stack(NEWEST, DAGS, database="postgresql", env={"AIRFLOW__CORE__PARALLELISM": "2"}) as stack:
        database = sqlalchemy.create_engine(stack.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"])
        for provider in PROVIDERS:  # Warm up the API server and both workers.
            run_approval(stack, database, f"{provider}_{dag_suffix}")
        for provider in PROVIDERS * rounds:
            seconds = run_approval(stack, database, f"{provider}_{dag_suffix}")
            samples[provider].append(seconds | {"total": sum(seconds.values())})
            print(f"{provider}: {seconds['workers']:.2f} + {seconds['api_server']:.2f} s", flush=True)
    return {
        provider: {name: round(statistics.median(run[name] for run in runs), 3) for name in runs[0]}
        for provider, runs in samples.items()
    }


def main() -> None:
    """Run the benchmark and save its results."""
    parts = {
        "parsing": measure_parsing,
        "runs": partial(measure_runs, "approval"),
        "runs_of_eight": partial(measure_runs, "approvals"),
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts, help="measure only this part")
    parser.add_argument("--rounds", type=int, default=8, help="samples for each provider (default: 8)")
    options = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    # A full run discards the saved results, so that it is labelled with the current version of Handoff.
    results = common.load_results("approval", {}) if options.only else {}
    results |= {"airflow": NEWEST, "machine": common.describe_machine()}
    for name, measure in parts.items():
        if options.only in (None, name):
            results[name] = measure(options.rounds)
            print(f"{name}: {results[name]}", flush=True)
    common.save_results("approval", results)


if __name__ == "__main__":
    main()
