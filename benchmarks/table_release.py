"""Compare the CPU time of approving 10,000 rows with that of passing them between two plain tasks.

::

    python benchmarks/table_release.py [--only ratio|scaling|limit]
"""

from __future__ import annotations

import argparse
import logging
import statistics
import sys
import time
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import list_process_trees, load_results, read_cpu_seconds, save_results  # noqa: E402
from dev.samples import invoices  # noqa: E402

KINDS = ("dictionaries", "models", "frame")
ROWS = 10_000
ROUNDS = 3
APPROVAL = {"row_key": "number", "edit": ["due", "amount"], "allow_exclude": True, "required_approvals": 2}
#: The first approver corrects 40 rows and excludes one.
PATCH = {
    "row_changes": {f"INV-{4100 + 40 * number}": {"amount": "7.50"} for number in range(40)},
    "excluded_rows": {"INV-4101": "Paid in December"},
}


def build_task_function(kind: str, count: int, more_columns: int = 0) -> Callable[[], Any]:
    """Return the function of a task that returns invoices."""

    def review() -> Any:
        rows = invoices.build_rows(count)
        for number, row in enumerate(rows):
            row |= {f"measure_{column}": number * column % 9973 / 4 for column in range(more_columns)}
        if kind == "frame":
            import pandas as pd

            return pd.DataFrame(rows)
        return [invoices.Invoice(**row) for row in rows] if kind == "models" else rows

    review.__annotations__ = {"return": list[invoices.Invoice]} if kind == "models" else {}
    return review


def measure_ratios() -> dict[str, dict[str, float]]:
    """Return the CPU seconds of the task processes and the API server for each Dag, on a real Airflow."""
    import psutil
    import sqlalchemy
    from dev.stack import NEWEST, Stack

    def read_used_seconds() -> float:
        task_processes = psutil.Process(stack.pids["scheduler"]).children(recursive=True)
        server_processes = list_process_trees(stack.pids["api-server"])
        return read_cpu_seconds([*task_processes, *server_processes], include_exited=True)

    def wait_for(dag_id: str, run_id: str, task_id: str, state: str) -> None:
        # Polling the API server would add to its time.
        query = sqlalchemy.text(
            "select state from task_instance where dag_id = :dag and run_id = :run and task_id = :task"
        )

        def has_state() -> bool:
            with database.connect() as connection:
                return connection.scalar(query, {"dag": dag_id, "run": run_id, "task": task_id}) == state

        stack.until(f"{task_id} of {dag_id} to be {state}", has_state, timeout=600)

    def run(dag_id: str) -> float:
        began = read_used_seconds()
        run_id = stack.trigger(dag_id)
        if dag_id.startswith("approved"):
            for user, values in (("alice", PATCH), ("bob", {})):
                wait_for(dag_id, run_id, "review", stack.suspended_state)
                stack.answer(dag_id, run_id, "review", "Approve", values, user=user).raise_for_status()
        wait_for(dag_id, run_id, "pay", "success")
        time.sleep(1)  # The time of a process counts once it has exited.
        seconds = read_used_seconds() - began
        assert stack.xcom(dag_id, run_id, "pay") == (ROWS - 1 if dag_id.startswith("approved") else ROWS)
        return seconds

    allowed = {"AIRFLOW__CORE__ALLOWED_DESERIALIZATION_CLASSES": "airflow.* dev.samples.invoices.*"}
    found = {}
    with Stack(NEWEST, ROOT / "benchmarks" / "release_dags", database="postgresql", env=allowed) as stack:
        database = sqlalchemy.create_engine(stack.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"])
        run(f"approved_{KINDS[0]}")  # Warm up the API server.
        for kind in KINDS:
            rounds = [(run(f"plain_{kind}"), run(f"approved_{kind}")) for _ in range(ROUNDS)]
            plain, approved = (round(statistics.median(times), 2) for times in zip(*rounds, strict=True))
            found[kind] = {"plain": plain, "approved": approved}
            print(f"{kind}, CPU seconds: {found[kind]}", flush=True)
    return found


def approve_in_process(function: Callable[[], Any]) -> int:
    """Ask, count two votes and release, without a database. Return the size of the proposed rows."""
    from airflow.sdk import DAG, task
    from dev.harness import build_event, mock_supervisor

    with DAG("d"):
        operator = task.approval(**APPROVAL)(function)().operator
    with mock_supervisor() as driver:
        outcome = driver.start(operator)
        assert outcome.error is None, outcome.error
        size: int = outcome.handoff["result"]["table"]["proposed"]["size"]
        for name in ("alice", "bob"):
            outcome = driver.resume(
                operator, outcome, build_event("Approve", user={"id": name, "name": name}, **PATCH)
            )
        assert outcome.state == "success", outcome.error
    return size


def measure_cost(function: Callable[[], Any]) -> dict[str, float]:
    """Return the CPU seconds and the peak of Python's allocations, in MB."""
    seconds = []
    for _ in range(ROUNDS):
        began = time.process_time()
        size = approve_in_process(function)
        seconds.append(time.process_time() - began)
    tracemalloc.start()
    approve_in_process(function)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    return {"seconds": round(min(seconds), 2), "memory": round(peak / 2**20), "size": round(size / 2**20, 1)}


def measure_scaling() -> dict[str, Any]:
    """Return the cost of 2,000 and 20,000 rows."""
    found = {}
    for kind in KINDS:
        found[kind] = {
            str(count): measure_cost(build_task_function(kind, count)) for count in (2_000, 20_000)
        }
        print(f"{kind}: {found[kind]}", flush=True)
    return found


def measure_limit() -> dict[str, float]:
    """Return the cost of a table of almost the largest size."""
    found = measure_cost(build_task_function("dictionaries", 20_000, more_columns=41))
    print(f"near the limit: {found}", flush=True)
    return found


def main() -> None:
    """Measure the parts, and update the results."""
    parts = {"ratio": measure_ratios, "scaling": measure_scaling, "limit": measure_limit}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", choices=parts)
    only = parser.parse_args().only
    logging.disable(logging.WARNING)
    results = load_results("table_release", default={}) if only else {}
    for name in [only] if only else parts:
        results[name] = parts[name]()
    save_results("table_release", results)


if __name__ == "__main__":
    main()
