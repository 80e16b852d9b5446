"""Compare the CPU time of a whole Go stub task on a real Airflow with that of Airflow's coordinator."""

from __future__ import annotations

import argparse
import json
import os
import shutil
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

from airflow_handoff._scaffold.starter import write_starter  # noqa: E402
from airflow_handoff.bundles.build import build_bundle  # noqa: E402

DAGS = ROOT / "benchmarks" / "stub_dags"
#: The class of the coordinator for each queue.
COORDINATORS = {
    "airflow": "airflow.sdk.coordinators.executable.ExecutableCoordinator",
    "handoff": "airflow_handoff.coordinators.ExecutableCoordinator",
}
DAG_SIZES = (10, 1000)


def build_program(project: Path) -> Path:
    """Build the Go program, and return the folder of its bundle."""
    write_starter("go", project)
    shutil.copy(DAGS / "main.go", project)
    return build_bundle(project, None, None, print).path.parent


def build_settings() -> dict[str, str]:
    """Route each queue to its coordinator. Both search the stack's second Dag bundle for the program."""
    coordinators = {
        queue: {"classpath": classpath, "kwargs": {"task_handler_bundle_name": "dags-folder-1"}}
        for queue, classpath in COORDINATORS.items()
    }
    return {
        "AIRFLOW__SDK__COORDINATORS": json.dumps(coordinators),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({queue: queue for queue in COORDINATORS}),
    }


def run_stubs(stack: Stack, database: sqlalchemy.Engine, dag_id: str) -> dict[str, float]:
    """Finish one run, and return the CPU seconds of one of its stub tasks."""

    def execute(statement: str) -> None:
        with database.begin() as connection:
            connection.execute(sqlalchemy.text(statement), {"dag": dag_id})

    stack.wait_dag(dag_id)
    # Creating 1,000 task instances would hide the cost of running ten.
    execute("update dag set is_paused = true where dag_id = :dag")
    run_id = stack.trigger(dag_id)
    execute("update task_instance set state = 'success' where dag_id = :dag and task_id like 'other%'")
    read_states = partial(task_runs.read_states, database, dag_id, run_id, "double")
    before = task_runs.read_used_seconds(stack)
    execute("update dag set is_paused = false where dag_id = :dag")
    stack.until("the stub tasks", lambda: set(read_states().values()) == {"success"})
    time.sleep(0.5)  # A worker cleans up after it has reported the state.
    after = task_runs.read_used_seconds(stack)
    return {name: (after[name] - before[name]) / len(read_states()) for name in after}


def main() -> None:
    """Run the benchmark and save its results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=8, help="runs of each Dag (default: 8)")
    options = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sizes = {}
    with tempfile.TemporaryDirectory() as folder:
        bundles = build_program(Path(folder) / "stubs")
        with task_runs.start_airflow([DAGS, bundles], build_settings()) as (stack, database):
            for size in DAG_SIZES:
                dag_ids = {queue: f"{queue}_{size}" for queue in COORDINATORS}
                run_dag = partial(run_stubs, stack, database)
                sizes[size] = task_runs.measure_in_turns(run_dag, dag_ids, options.rounds)
                print(f"{size} tasks: {sizes[size]}", flush=True)
    common.save_results(
        "stub_task", {"airflow": NEWEST, "machine": common.describe_machine(), "sizes": sizes}
    )


if __name__ == "__main__":
    main()
