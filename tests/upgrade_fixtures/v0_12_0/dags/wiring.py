"""Approvals of release 0.12.0 whose downstream tasks read a key, join, or ignore the decision."""

from __future__ import annotations

import os

from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, Asset, task

from airflow_handoff.operators.hitl import ApprovalOperator


@task
def total():
    """Return the amount to pay."""
    return 420


@task
def prepare():
    """Stand for the work that a rejection skips."""


@task
def pay(amount):
    """Return what was paid."""
    return amount


@task.approval(edit=["path"])
def folder() -> dict:
    """Delete this folder?"""
    return {"path": "2026", "files": 3}


@task.approval(edit=True, required_approvals=2)
def review(amount):
    """Pay this amount?"""
    return amount


@task.approval
def region(name):
    """Deploy to this region?"""
    return name


@task
def deploy(name):
    """Return where it deployed."""
    return name


with DAG("keys", schedule=None):
    release = ApprovalOperator(task_id="release", subject="Start deleting?")
    for state in ("pending", "finished"):
        result = folder.override(task_id=state)()
        formatted = BashOperator(task_id=f"format_{state}", bash_command=f"echo {result['path']}")
        pulled = BashOperator(
            task_id=f"pull_{state}", bash_command=f"echo {{{{ ti.xcom_pull('{state}', key='path') }}}}"
        )
        result >> [formatted, pulled]
        if state == "finished":
            release >> [formatted, pulled]

# They are named after the answer that they get after the upgrade.
for dag_id in ("approved", "rejected"):
    with DAG(f"join_{dag_id}", schedule=None):
        amount = total()
        join = pay.override(trigger_rule="none_failed_min_one_success")(amount)
        amount >> ApprovalOperator(task_id="approve", subject="Pay?") >> prepare() >> join

    with DAG(f"outlet_{dag_id}", schedule=None):
        ApprovalOperator(task_id="approve", subject="Publish?", outlets=[Asset(f"prices_{dag_id}")])

with DAG("correction", schedule=None):
    for state in ("corrected", "uncorrected"):
        amount = total.override(task_id=f"total_{state}")()
        review.override(task_id=state)(amount) >> pay.override(task_id=f"pay_{state}")(amount)

with DAG("replaced", schedule=None):
    regions = ["eu", "us"] if os.environ.get("RECORDING") else ["asia", "us"]
    region.expand(name=regions) >> deploy.expand(name=regions)
