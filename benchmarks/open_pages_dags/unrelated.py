"""A Dag that does not use Handoff."""

from __future__ import annotations

from airflow.sdk import DAG, task

with DAG("unrelated"):

    @task
    def work() -> None:
        """Do nothing."""

    work()
