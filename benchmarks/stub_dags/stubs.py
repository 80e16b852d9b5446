"""Dags of stub tasks for each coordinator. The benchmark runs ten, and marks the others as successful."""

from airflow.sdk import DAG, task


@task.stub
def double():
    """Stand for the function in ``main.go``."""


for queue in ("airflow", "handoff"):
    for size in (10, 1000):
        with DAG(f"{queue}_{size}"):
            for number in range(10):
                double.override(task_id=f"double_{number}", queue=queue)()
            for number in range(size - 10):
                double.override(task_id=f"other_{number}", queue=queue)()
