"""Measure the time that the start check adds to the start of a task, on a new site and on an old one.

Run it from the project root in an environment with the FAB auth manager:

    .venv-3.4-fab/bin/python -m benchmarks.start_check

Airflow's API server runs in this process, on PostgreSQL. Each start is sent alternately with the check on and
off. Times are medians of the elapsed time, which includes the database, in milliseconds.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, NamedTuple
from unittest import mock

from airflow.sdk import task_group
from dev import history
from dev.deployment import Deployment, start
from dev.payments import Payments, add_step, pay, review
from dev.services import Postgres

from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

ITEMS = [f"INV-{number:04}" for number in range(1_000)]


class Shape(NamedTuple):
    """A Dag, with the prefix of its task IDs and the map index of the ``pay`` task that starts."""

    build: Callable[[], Any]
    prefix: str = ""
    index: int = -1


@task_group
def settle(invoice: str) -> None:
    """Approve and pay one item."""
    pay(review(invoice))


GROUP = "in a group of 1,000"
SHAPES = {
    "no Handoff task": Shape(lambda: add_step("prepare") >> pay("A")),
    "after an approval": Shape(lambda: review("A") >> add_step("prepare") >> pay("A")),
    GROUP: Shape(lambda: settle.expand(invoice=ITEMS), "settle.", 7),
    "after 200 mapped approvals": Shape(
        lambda: review.expand(invoice=ITEMS[:200]) >> pay.expand(value=ITEMS[:200]), index=7
    ),
    "unmapped, after 1,000 mapped approvals": Shape(lambda: review.expand(invoice=ITEMS) >> pay("A")),
}


def approve_all_items(airflow: Deployment, url: str, shape: Shape) -> str:
    """Create a run in which the first approval has really run, and the others are its copies."""
    with mock.patch.object(airflow, "advance"):
        run = Payments(airflow, shape.build)
        task_id = f"{shape.prefix}review"
        first = airflow.schedule(run.dag_id)[0]
        if first.task_id == task_id:
            airflow.execute(first)
            run.answer(task_id, "Approve", index=first.map_index)
            airflow.execute(airflow.task_instance(run.dag_id, task_id))
            history.repeat_first_item(url, run.dag_id, task_id, range(1, len(ITEMS)))
    return run.dag_id


def measure_starts(airflow: Deployment, dag_id: str, shape: Shape, rounds: int) -> dict[str, float]:
    """Start one task repeatedly, after marking all other tasks as successful."""
    from airflow.api_fastapi.execution_api.app import _jwt_generator
    from airflow.models import TaskInstance
    from airflow.utils.session import create_session
    from sqlalchemy import update

    ti = airflow.task_instance(dag_id, f"{shape.prefix}pay", shape.index, run_id="R")
    headers = {
        "authorization": f"Bearer {_jwt_generator().generate({'sub': str(ti.id), 'scope': 'execution'})}"
    }
    body = {"state": "running", "hostname": "worker", "unixname": "airflow", "pid": 1}
    body["start_date"] = datetime.now(UTC).isoformat()
    times: dict[bool, list[float]] = {False: [], True: []}
    with create_session() as session:
        session.execute(update(TaskInstance).filter_by(dag_id=dag_id, run_id="R").values(state="success"))
    for is_on in (False, True) * rounds:
        with create_session() as session:
            session.execute(update(TaskInstance).filter_by(id=ti.id).values(state="queued"))
        with mock.patch.object(HandoffMiddleware, "_is_setting_enabled", return_value=is_on):
            before = time.perf_counter()
            response = airflow.client.patch(
                f"/execution/task-instances/{ti.id}/run", json=body, headers=headers
            )
            times[is_on].append((time.perf_counter() - before) * 1000)
        response.raise_for_status()
    off, on = map(statistics.median, times.values())
    return {"off_ms": round(off, 1), "on_ms": round(on, 1), "check_ms": round(on - off, 1)}


def main() -> None:
    """Print the figures as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=60, help="starts with each setting (default: 60)")
    rounds = parser.parse_args().rounds
    with Postgres() as server, start(url := server.create("airflow")) as airflow:
        dag_ids = {}
        new_site = {}
        for name, shape in SHAPES.items():  # The first shapes meet no XComs but their own.
            print(f"Measuring a new site: {name}", file=sys.stderr)
            dag_ids[name] = approve_all_items(airflow, url, shape)
            history.update_statistics(url)
            new_site[name] = measure_starts(airflow, dag_ids[name], shape, rounds)
        print("Adding a month of daily batches in three Dags", file=sys.stderr)
        history.add_history(url, dag_ids[GROUP], dags=2, days=30)
        figures: dict[str, Any] = {"xcoms": history.count_xcoms(url)}
        for name, shape in SHAPES.items():
            print(f"Measuring an old site: {name}", file=sys.stderr)
            old = measure_starts(airflow, dag_ids[name], shape, rounds)
            ratio = round(old["check_ms"] / new_site[name]["check_ms"], 2)
            figures[name] = {"new site": new_site[name], "old site": old, "ratio": ratio}
    print(json.dumps(figures, indent=2))


if __name__ == "__main__":
    main()
