"""Measure the CPU time that the workers and the API server of a real Airflow spend on tasks."""

from __future__ import annotations

import contextlib
import statistics
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import psutil
import sqlalchemy
from benchmarks import common
from dev.stack import NEWEST, Stack


@contextlib.contextmanager
def start_airflow(
    dags: Path | list[Path], settings: Mapping[str, str], executor: str = "LocalExecutor"
) -> Iterator[tuple[Stack, sqlalchemy.Engine]]:
    """Run an Airflow that executes two tasks at once, and yield it with its PostgreSQL database."""
    env = {"AIRFLOW__CORE__PARALLELISM": "2", **settings}
    with Stack(NEWEST, dags, database="postgresql", executor=executor, env=env) as stack:
        yield stack, sqlalchemy.create_engine(stack.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"])


def read_states(database: sqlalchemy.Engine, dag_id: str, run_id: str, prefix: str) -> dict[str, str]:
    """Return the state of each task whose ID has a prefix. Polling the API server would add to its time."""
    query = sqlalchemy.text("select task_id, state from task_instance where dag_id = :dag and run_id = :run")
    with database.connect() as connection:
        rows = connection.execute(query, {"dag": dag_id, "run": run_id}).all()
    return {task_id: state for task_id, state in rows if task_id.startswith(prefix)}


def read_used_seconds(stack: Stack) -> dict[str, float]:
    """Return the CPU time that the workers and the API server have used so far."""
    if "worker" in stack.pids:
        workers = common.list_process_trees(stack.pids["worker"])
    else:
        workers = psutil.Process(stack.pids["scheduler"]).children(recursive=True)
    server = common.list_process_trees(stack.pids["api-server"])
    return {
        "workers": common.read_cpu_seconds(workers, include_exited=True),
        "api_server": common.read_cpu_seconds(server, include_exited=True),
    }


def measure_in_turns(
    run_dag: Callable[[str], dict[str, float]], dag_ids: Mapping[str, str], rounds: int, warm_ups: int = 1
) -> dict[str, dict[str, float]]:
    """Run the Dags alternately, and return the median CPU seconds of each.

    :param dag_ids: The Dags, by the name that each has in the result.
    :param warm_ups: The number of earlier rounds, in which the API server and the workers load their code.
    """
    samples: dict[str, list[dict[str, float]]] = {name: [] for name in dag_ids}
    for dag_id in list(dag_ids.values()) * warm_ups:
        run_dag(dag_id)
    for name, dag_id in list(dag_ids.items()) * rounds:
        seconds = run_dag(dag_id)
        samples[name].append(seconds | {"total": sum(seconds.values())})
        print(f"{dag_id}: {seconds['workers']:.3f} + {seconds['api_server']:.3f} s", flush=True)
    return {
        name: {part: round(statistics.median(run[part] for run in runs), 3) for part in runs[0]}
        for name, runs in samples.items()
    }
