"""Approvals whose rule becomes true while they wait, and whose workers die as often as a file says."""

import os
import signal
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path

from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator


def find_file(name, context):
    return Path(os.environ["AIRFLOW_HOME"]) / f"{name}_{context['ti'].dag_id}"


def die_if_told(context):
    deaths = find_file("deaths", context)
    if deaths.exists() and (count := int(deaths.read_text())):
        deaths.write_text(str(count - 1))
        os.kill(os.getpid(), signal.SIGKILL)


def has_freeze_ended(context):
    return context["ti"].map_index == 0 or find_file("thaw", context).exists()


ARGUMENTS = {
    "task_id": "ask",
    "approve_if": has_freeze_ended,
    "pre_execute": die_if_told,
    "retries": 2,
    "retry_delay": timedelta(0),
}


@task.approval(edit=["amount"], **ARGUMENTS)
def review(number: int) -> dict:
    return {"number": number, "amount": 100, "fee": Decimal("1.50"), "due": date(2027, 1, 15), "note": None}


@task
def pay(invoice):
    return invoice["amount"]


with DAG("retries_rejection"):
    ApprovalOperator(subject="Deploy?", **ARGUMENTS) >> pay({"amount": 100})

with DAG("retries_correction"):
    pay(review(1))

with DAG("retries_mapped_rejection"):
    pay.expand(invoice=review.expand(number=[1, 2]))

with DAG("retries_mapped_correction"):
    pay.expand(invoice=review.expand(number=[1, 2]))
