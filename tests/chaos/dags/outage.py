"""Airflow Dags without retries, whose requests resume while no API server is running."""

import os
import sys
from datetime import timedelta
from pathlib import Path

from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.sdk import DAG, get_current_context, task

from airflow_handoff.operators.runtime import ExternalRuntimeOperator

QUORUM = {"assigned_users": ["ada", "bob"], "required_approvals": 2}
DURING_OUTAGE = timedelta(seconds=90)


def record_call():
    """Append the task to the run's file."""
    ti = get_current_context()["ti"]
    # A pod has its own home, but shares the logs.
    with Path(os.environ["AIRFLOW__LOGGING__BASE_LOG_FOLDER"], f"{ti.run_id}.calls").open("a") as file:
        print(ti.task_id, ti.map_index, file=file)


def review(item):
    """Pay this item?"""
    record_call()
    return item


def pay(value):
    """Record a payment."""
    record_call()


with DAG("outage", default_args={"retries": 0}):
    results = {
        "reminded": task.approval(task_id="reminded", remind_after=DURING_OUTAGE, **QUORUM)(review)("A"),
        "voted": task.approval(task_id="voted", **QUORUM)(review)("B"),
        "mapped": task.approval(task_id="mapped")(review).expand(item=["C", "D"]),
        "overdue": task.approval(
            task_id="overdue", response_timeout=DURING_OUTAGE, on_timeout="auto_approve"
        )(review)("E"),
        "program": ExternalRuntimeOperator(
            task_id="program",
            runtime="airflow_handoff.coordinators.PythonCoordinator",
            runtime_kwargs={
                "module": str(Path(__file__).parents[1] / "program.py"),
                "python_executable": sys.executable,
            },
        ).output,
    }
    for name, result in results.items():
        task(task_id=f"pay_{name}")(pay)(result)
    ApprovalOperator(task_id="standard", subject="Pay?")

with DAG("batch", default_args={"retries": 0}):
    task.approval(task_id="batch", pool="small")(review).expand(item=list(range(50)))
