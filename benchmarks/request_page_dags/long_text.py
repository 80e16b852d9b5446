"""A report, which two users approve and can correct."""

from airflow.sdk import DAG
from dev.samples.texts import write_report

from airflow_handoff.decorators import task

with DAG("long_text"):

    @task.approval(edit=True, required_approvals=2)
    def review(dag_run=None) -> str:
        """Publish this report?"""
        return write_report(dag_run.conf["words"], seed=1)

    review()
