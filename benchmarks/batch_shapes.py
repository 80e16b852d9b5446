"""Measure how long one loop of Airflow's scheduler spends on a run whose items are waiting for approval.

Run it from the project root in an environment with the FAB auth manager:

    .venv-3.4-fab/bin/python -m benchmarks.batch_shapes

The scheduler's own ``DagRun.update_state`` runs in this process, on PostgreSQL. Times are medians of the
elapsed time, in seconds.
"""

from __future__ import annotations

import json
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any
from unittest import mock

from airflow.sdk import task, task_group
from dev import history
from dev.deployment import Deployment, start
from dev.payments import Payments, pay, review
from dev.services import Postgres

LOOPS = 3


@task
def list_invoices(count: int) -> list[int]:
    """Return the items."""
    return list(range(count))


@task_group
def settle(invoice: int) -> None:
    """Approve and pay one item."""
    pay(review(invoice))


#: Each Dag with the ID of its approval, and its numbers of items.
SHAPES: dict[str, tuple[Callable[[Any], Any], str, tuple[int, ...]]] = {
    "mapped task group": (lambda items: settle.expand(invoice=items), "settle.review", (50, 200, 1_000)),
    "chained outputs": (lambda items: pay.expand(value=review.expand(invoice=items)), "review", (1_000,)),
}


def open_items(airflow: Deployment, url: str, shape: str, count: int) -> str:
    """Create a run in which the first request has really opened, and the others are its copies."""
    build, task_id, _ = SHAPES[shape]
    with mock.patch.object(airflow, "advance"):
        run = Payments(airflow, lambda: build(list_invoices(count)))
    for _ in ("the list", "the first request"):
        airflow.execute(airflow.schedule(run.dag_id)[0])
    history.repeat_first_item(url, run.dag_id, task_id, range(1, count))
    history.update_statistics(url)
    return run.dag_id


def time_loop(dag_id: str) -> float:
    """Return the seconds that the scheduler needs to find that no task of the run can start."""
    from airflow.models import DagRun
    from airflow.models.dagbag import DBDagBag
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session() as session:
        run = session.scalars(select(DagRun).filter_by(dag_id=dag_id)).one()
        run.dag = DBDagBag().get_dag_for_run(run, session=session)
        before = time.perf_counter()
        run.update_state(session=session, execute_callbacks=False)
        return time.perf_counter() - before


def main() -> None:
    """Print the figures as JSON."""
    figures = {}
    with Postgres() as server, start(url := server.create("airflow")) as airflow:
        for shape, (_, _, counts) in SHAPES.items():
            for count in counts:
                name = f"{shape}, {count:,} open items"
                print(f"Measuring {name}", file=sys.stderr)
                dag_id = open_items(airflow, url, shape, count)
                figures[name] = round(statistics.median(time_loop(dag_id) for _ in range(LOOPS)), 2)
    print(json.dumps(figures, indent=2))


if __name__ == "__main__":
    main()
