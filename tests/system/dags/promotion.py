"""A parent Dag that promotes a version once its child has deployed it to staging."""

from __future__ import annotations

from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator


@task
def deploy(dag_run=None):
    """Return the version."""
    return dag_run.conf["version"]


with DAG("staging", schedule=None, is_paused_upon_creation=False):
    approve = ApprovalOperator(task_id="approve", subject="Deploy?", supersede=True, fail_on_reject=True)
    approve >> deploy() >> deploy.override(task_id="rollback", trigger_rule="one_failed")()

with DAG("promotion", schedule=None):
    stage = TriggerDagRunOperator(
        task_id="stage",
        trigger_dag_id="staging",
        trigger_run_id="version_{{ dag_run.conf['version'] }}",
        conf={"version": "{{ dag_run.conf['version'] }}"},
        logical_date=None,
        wait_for_completion=True,
        poke_interval=2,
    )
    stage >> deploy.override(task_id="promote")()
