"""Payments that must not be made without their approval."""

import os
from pathlib import Path

from airflow.sdk import DAG, task

from airflow_handoff.decorators import Question
from airflow_handoff.findings import ignore_findings
from airflow_handoff.operators.hitl import ApprovalOperator


def report_failure(context):
    """Leave a file, because the Dag processor runs this callback."""
    Path(os.environ["AIRFLOW_HOME"], f"failed_{context['ti'].run_id}").touch()


@task
def pay(value):
    return value


with DAG("unapproved_mapped"):

    @task.approval(revise=lambda context, comment: Question(result="half"), max_rounds=2)
    def review(invoice):
        return invoice

    found = task(task_id="invoices")(lambda: ["A", "B", "C"])()
    reviews = review.expand(invoice=found)
    reviews >> pay.expand(value=found)
    ignore_findings(reviews, "uncorrected-input")  # The test needs a task with the indexes of the input.
    pay.override(task_id="pay_approved").expand(value=reviews)

with DAG("unapproved_chain"):
    total = task(task_id="total")(lambda: 42)()
    ask = ApprovalOperator(task_id="ask", subject=f"Pay {total}?")
    (
        total
        >> ask
        >> task(task_id="prepare")(lambda: None)()
        >> pay.override(retries=2, on_failure_callback=report_failure)(total)
    )
