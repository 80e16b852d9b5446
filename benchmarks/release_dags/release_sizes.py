"""The same invoices between two plain tasks, and through an approval with two votes."""

from __future__ import annotations

import sys
from pathlib import Path

from airflow.sdk import DAG, task

sys.path.append(str(Path(__file__).resolve().parents[2]))

from benchmarks.table_release import APPROVAL, KINDS, ROWS, build_task_function


@task
def pay(rows):
    """Read the rows."""
    return len(rows)


for kind in KINDS:
    with DAG(f"plain_{kind}", schedule=None):
        pay(task(build_task_function(kind, ROWS))())

    with DAG(f"approved_{kind}", schedule=None):
        pay(task.approval(**APPROVAL)(build_task_function(kind, ROWS))())
