"""Non-Python tasks for each terminal state, and one that keeps running."""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import Asset, dag, task, task_group


def stub(task_id, queue="fixture", **options):
    @task.stub(task_id=task_id, queue=queue, **options)
    def body(): ...

    return body()


@dag(schedule=None)
def coordinators_states():
    for name in ("succeed", "fail", "skip", "remove", "reschedule", "defer", "question", "broken"):
        stub(name)
    stub("silent", outlets=[Asset("never")])
    stub("retry", retries=1, retry_delay=timedelta(seconds=1))
    stub("misspelt", queue="misspelt-keyword")
    stub("nowhere", queue="fixtur")
    stub("unmade", queue="misspelt-class")
    stub("late", queue="impatient")
    stub("limited", execution_timeout=timedelta(seconds=6))


@dag(schedule=None)
def coordinators_linger():
    stub("linger")


@dag(schedule=None)
def coordinators_mapped():
    @task.stub(queue="fixture")
    def succeed(value): ...

    @task_group(prefix_group_id=False)
    def group(value):
        stub("skip")

    succeed.expand(value=[21])
    group.expand(value=[21])


coordinators_mapped()
coordinators_states()
coordinators_linger()
