"""Build Dags with many concurrent requests, for either provider."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from typing import Any

from airflow.sdk import DAG, task, task_group

MANY = int(os.environ.get("HANDOFF_BENCH_WAITING", "200"))
FEW = int(os.environ.get("HANDOFF_BENCH_ANSWERS", "20"))


@task
def after() -> None:
    """Do nothing; only the start time is measured."""


def bench(kind: str, operator: Any, size: str, count: int) -> DAG:
    """Build a Dag of mapped task groups, each with a request and a downstream task."""
    with DAG(
        dag_id=f"bench_{kind}_{size}",
        schedule=None,
        start_date=datetime(2026, 1, 1, tzinfo=UTC),
        max_active_tasks=512,
    ) as dag:

        @task_group
        def one(subject: str) -> None:
            operator(task_id="ask", subject=subject, options=["go on", "stop"]) >> after()

        one.expand(subject=[f"Question {n}" for n in range(count)])
    return dag


def dags(kind: str, operator: Any) -> dict[str, DAG]:
    """Build one provider's Dags. Each provider has its own file, so tasks do not import the other."""
    return {
        size: bench(kind, operator, size, count) for size, count in (("many", MANY), ("few", FEW), ("one", 1))
    }
