"""The Airflow Dags of the chaos test: every scenario of the model-based test, and non-Python tasks."""

import sys
from datetime import timedelta
from pathlib import Path

from airflow.sdk import DAG, task
from tests.model.scenarios import SCENARIOS

from airflow_handoff.operators.runtime import ExternalRuntimeOperator

RETRY = {"retries": 100, "retry_delay": timedelta(0)}

for scenario in SCENARIOS:
    dag = scenario.dag(repr(scenario), **RETRY)
    dag.fileloc = __file__
    for operator in dag.tasks:
        operator.retries, operator.retry_delay = RETRY.values()
    # The task's own record stays in its process, so return the values with their types.
    dag.get_task("pay").python_callable = lambda result: repr(result.get("params_input", result))
    globals()[dag.dag_id] = dag

with DAG("programs", default_args=RETRY):

    @task.stub(queue="program")
    def stub(): ...

    stub()
    ExternalRuntimeOperator(
        task_id="runtime",
        runtime="airflow_handoff.coordinators.PythonCoordinator",
        runtime_kwargs={
            "module": str(Path(__file__).parents[1] / "program.py"),
            "python_executable": sys.executable,
        },
    )
