"""Run an SDK program from a Python task. This works on every Airflow version and in ``dag.test()``."""

from __future__ import annotations

import sys
from pathlib import Path

from airflow.sdk import Param, dag, task

from airflow_handoff.operators.runtime import ExternalRuntimeOperator

PROGRAM = Path(__file__).with_name("programs") / "prices.py"


@dag(
    schedule=None,
    description="Run a program from a Python task.",
    tags=["handoff", "example"],
    params={"percent": Param(10, type="integer")},
    # Render the percentage as a number, not a string.
    render_template_as_native_obj=True,
)
def prices_runtime() -> None:
    @task
    def prices() -> list[float]:
        """Return the program's input."""
        return [12.5, 40.0, 99.99]

    # [START prices_runtime]
    # In production, package the program and define the runtime in [handoff] runtimes.
    discounted = ExternalRuntimeOperator(
        task_id="discount",
        runtime="airflow_handoff.coordinators.PythonCoordinator",
        runtime_kwargs={"module": str(PROGRAM), "python_executable": sys.executable},
        arguments={"prices": prices(), "percent": "{{ params.percent }}"},
    )
    # [END prices_runtime]

    @task
    def total(values: list[float]) -> float:
        """Sum the program's output."""
        return round(sum(values), 2)

    total(discounted.output)


prices_runtime()
