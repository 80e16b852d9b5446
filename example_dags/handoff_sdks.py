"""Combine regular tasks with tasks that use the Rust and Python SDKs (Airflow 3.3 and later).

``handoff init rust handoff_sdks`` generates the program of ``double``, and ``programs/publish.py`` is that of
``publish``. ``README.md`` has the settings for their queues.
"""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import Asset, dag, task

report = Asset(name="report", uri="file:///srv/reports/latest")


@dag(schedule=None, description="Run tasks of the Rust and Python SDKs.", tags=["handoff"])
def handoff_sdks():
    @task
    def values() -> list[int]:
        return [1, 2, 3]

    # Downstream tasks can be mapped over the list that this task returns.
    @task.stub(queue="rust", retries=2, retry_delay=timedelta(seconds=30))
    def double(): ...

    @task
    def halve(number: int) -> float:
        return number / 2

    # This task requests human input and emits an asset event.
    @task.stub(queue="legacy", outlets=[report])
    def publish(): ...

    doubled = double()
    values() >> doubled
    halve.expand(number=doubled) >> publish()


handoff_sdks()
