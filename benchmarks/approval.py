"""Compare the CPU time of approvals, and of parsing their Dag files, with the standard operator."""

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

import sqlalchemy

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks import common, task_runs  # noqa: E402
from dev.stack import NEWEST, Stack  # noqa: E402

DAGS = ROOT / "benchmarks" / "approval_dags"
PROVIDERS = ("standard", "handoff")
#: The line that the deployment guide gives.
CELERY_PRELOADING = {"AIRFLOW__CELERY__EXTRA_CELERY_CONFIG": '{"imports": ["airflow_handoff.preload"]}'}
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


def measure_parsing(dag_suffix: str, rounds: int) -> dict[str, float]:
    """Return the median CPU milliseconds of loading each Dag file."""
    paths = [str(DAGS / f"{provider}_{dag_suffix}.py") for provider in PROVIDERS] * (rounds + 1)
    with tempfile.TemporaryDirectory() as home:
        environment = os.environ | {"AIRFLOW_HOME": home, "AIRFLOW__CORE__LOAD_EXAMPLES": "False"}
        output = subprocess.check_output([sys.executable, "-c", PARSER, *paths], env=environment, text=True)
    samples = [float(line.split()[1]) for line in output.splitlines() if line.startswith("seconds ")]
    del samples[: len(PROVIDERS)]  # The first round writes the bytecode.
    return {
        provider: round(1000 * statistics.median(samples[index :: len(PROVIDERS)]), 1)
        for index, provider in enumerate(PROVIDERS)
    }


def run_approval(stack: Stack, database: sqlalchemy.Engine, dag_id: str) -> dict[str, float]:
    """Trigger, approve and finish one run, and return its CPU seconds."""
    stack.wait_dag(dag_id)
    before = task_runs.read_used_seconds(stack)
    run_id = stack.trigger(dag_id)
    read_states = partial(task_runs.read_states, database, dag_id, run_id)
    stack.until("the requests", lambda: set(read_states("review").values()) == {stack.suspended_state})
    time.sleep(1.5)  # No user answers before the scheduler has seen the task's process exit.
    for task_id in read_states("review"):
        stack.answer(dag_id, run_id, task_id, "Approve", user="alice").raise_for_status()
    stack.until("the payments", lambda: set(read_states("pay").values()) == {"success"})
    time.sleep(0.5)  # The task's process exits after it has reported its state.
    return {name: seconds - before[name] for name, seconds in task_runs.read_used_seconds(stack).items()}


def measure_runs(dag_suffix: str, rounds: int) -> dict[str, dict[str, float]]:
    """Return the median CPU seconds of a run with each provider, on LocalExecutor."""
    dag_ids = {provider: f"{provider}_{dag_suffix}" for provider in PROVIDERS}
    with task_runs.start_airflow(DAGS, {}) as (stack, database):
        return task_runs.measure_in_turns(partial(run_approval, stack, database), dag_ids, rounds)


def measure_celery_runs(settings: dict[str, str], rounds: int) -> dict[str, dict[str, float]]:
    """Return the same for a plain approval on CeleryExecutor."""
    dag_ids = {provider: f"{provider}_approval" for provider in PROVIDERS}
    with task_runs.start_airflow(DAGS, settings, "CeleryExecutor") as (stack, database):
        run_dag = partial(run_approval, stack, database)
        # The worker has eight processes, and a round has six tasks.
        return task_runs.measure_in_turns(run_dag, dag_ids, rounds, warm_ups=2)


def main() -> None:
    """Run the benchmark and save its results."""
    parts = {
        "parsing": partial(measure_parsing, "approval"),
        "parsing_result": partial(measure_parsing, "result"),
        "runs": partial(measure_runs, "approval"),
        "runs_of_eight": partial(measure_runs, "approvals"),
        "runs_with_result": partial(measure_runs, "result"),
        "celery": partial(measure_celery_runs, CELERY_PRELOADING),
        "celery_without_preloading": partial(measure_celery_runs, {}),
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
