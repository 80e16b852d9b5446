"""The programs of the coordinators' tests, run from Python tasks on every Airflow version."""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import dag, task

from airflow_handoff.operators.runtime import ExternalRuntimeOperator


def program(task_id, **options):
    return ExternalRuntimeOperator(task_id=task_id, runtime="fixture", **options)


@dag(schedule=None)
def runtime_states():
    for name in ("succeed", "fail", "skip", "remove", "reschedule", "defer", "question", "silent", "broken"):
        program(name)
    program("retry", retries=1, retry_delay=timedelta(seconds=1))
    ExternalRuntimeOperator(task_id="misspelt", runtime="fixtur")

    @task
    def numbers():
        return list(range(60))  # large enough for the XCom backend to offload

    @task
    def total(values):
        return sum(values)

    doubled = program("double")
    numbers() >> doubled
    total(doubled.output)


@dag(schedule=None)
def runtime_linger():
    program("marked")
    program("killed")
    program("late", execution_timeout=timedelta(seconds=6))


runtime_states()
runtime_linger()
