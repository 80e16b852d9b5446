"""Approvals that a reminder wakes again and again, and that approve themselves on timeout."""

from datetime import timedelta

from airflow.sdk import DAG, task, task_group

from airflow_handoff.operators.hitl import ApprovalOperator

RULES = {"subject": "Pay?", "defaults": "Approve", "response_timeout": timedelta(hours=1), "pool": "gate"}


@task
def pay():
    return "paid"


@task
def list_items(dag_run=None):
    return list(range(dag_run.conf["count"]))


@task_group
def item(number):
    ApprovalOperator(task_id="ask", remind_every="{{ dag_run.conf.remind_every }}", **RULES) >> pay()


with DAG("reminded"):
    item.expand(number=list_items())

with DAG("not_reminded"):
    ApprovalOperator.partial(task_id="ask", **RULES).expand(body=list_items())
