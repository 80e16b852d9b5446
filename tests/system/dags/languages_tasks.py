"""The same Dag for each language: an XCom both ways and a task that fails once."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from airflow.sdk import dag, task

from airflow_handoff.operators.runtime import ExternalRuntimeOperator


def language_dag(dag_id, language, hosted=False):
    def foreign(task_id, **options):
        if hosted:
            return ExternalRuntimeOperator(task_id=task_id, runtime=language, **options)

        @task.stub(task_id=task_id, queue=language, **options)
        def body(): ...

        return body().operator

    @dag(dag_id=dag_id, schedule=None)
    def build():
        @task
        def numbers():
            return [1, 2, 3]

        @task
        def total(values):
            return sum(values)

        doubled = foreign("double")
        numbers() >> doubled
        total(doubled.output)
        foreign("flaky", retries=1, retry_delay=timedelta(seconds=1))

    return build()


DAGS = [
    language_dag(f"language_{name}", name)
    for name in ("python", "node", "java", "java_published", "go_published")
]
DAGS += [language_dag(f"language_{name}_hosted", name, hosted=True) for name in ("python", "node")]


def java_dag(dag_id, decorator):
    """Use what Airflow's Java SDK needs the coordinator for."""

    @dag(dag_id=dag_id, schedule=None)
    def build():
        @task
        def numbers():
            return [1, 2]

        @decorator()
        def scale(values, factor): ...

        @decorator(retries=1, retry_delay=timedelta(seconds=1))
        def resume(): ...

        @task
        def negate(value):
            return -value

        negate.expand(value=scale(numbers(), 10))
        resume()

    return build()


DAGS.append(java_dag("language_java_stub", partial(task.stub, queue="java")))
DAGS.append(java_dag("language_java_runtime", partial(task.runtime, "java")))
