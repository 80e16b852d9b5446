"""Measure the time that the start check adds to the start of a task.

Run it from the project root in an environment with the FAB auth manager:

    .venv-3.4-fab/bin/python -m benchmarks.start_check

Airflow's API server runs in this process, on PostgreSQL. Each start is sent alternately with the check on and
off. Times are medians of this process's CPU time, in milliseconds.
"""

from __future__ import annotations

import argparse
import json
import statistics
import time
from collections.abc import Callable
from datetime import datetime, timezone
from typing import Any
from unittest import mock

from dev.deployment import start
from dev.payments import Payments, add_step, pay, review
from dev.services import Postgres

from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

#: Each Dag with the map index of the ``pay`` task that starts.
DAGS: dict[str, tuple[Callable[[], Any], int]] = {
    "no Handoff task": (lambda: add_step("prepare") >> pay("A"), -1),
    "after an approval": (lambda: review("A") >> add_step("prepare") >> pay("A"), -1),
    "after 200 mapped approvals": (
        lambda: review.expand(invoice=[*range(200)]) >> pay.expand(value=[*range(200)]),
        7,
    ),
}


def measure(airflow: Any, build: Callable[[], Any], index: int, rounds: int) -> dict[str, float]:
    """Start one task repeatedly, after marking all of its upstream tasks as successful."""
    from airflow.api_fastapi.execution_api.app import _jwt_generator
    from airflow.models import TaskInstance
    from airflow.utils.session import create_session
    from sqlalchemy import update

    with mock.patch.object(airflow, "advance"):
        run = Payments(airflow, build)
    ti = airflow.task_instance(run.dag_id, "pay", index)
    headers = {
        "authorization": f"Bearer {_jwt_generator().generate({'sub': str(ti.id), 'scope': 'execution'})}"
    }
    body = {"state": "running", "hostname": "worker", "unixname": "airflow", "pid": 1}
    body["start_date"] = datetime.now(timezone.utc).isoformat()
    times: dict[bool, list[float]] = {False: [], True: []}
    with create_session() as session:
        session.execute(update(TaskInstance).filter_by(dag_id=run.dag_id).values(state="success"))
    for is_on in (False, True) * rounds:
        with create_session() as session:
            session.execute(update(TaskInstance).filter_by(id=ti.id).values(state="queued"))
        with mock.patch.object(HandoffMiddleware, "_is_setting_enabled", return_value=is_on):
            before = time.process_time()
            response = airflow.client.patch(
                f"/execution/task-instances/{ti.id}/run", json=body, headers=headers
            )
            times[is_on].append((time.process_time() - before) * 1000)
        response.raise_for_status()
    off, on = map(statistics.median, times.values())
    return {"off_ms": round(off, 1), "on_ms": round(on, 1), "ratio": round(on / off, 2)}


def main() -> None:
    """Print the figures as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=100, help="starts with each setting (default: 100)")
    rounds = parser.parse_args().rounds
    with Postgres() as server, start(server.create("airflow")) as airflow:
        figures = {name: measure(airflow, *dag, rounds) for name, dag in DAGS.items()}
    print(json.dumps(figures, indent=2))


if __name__ == "__main__":
    main()
