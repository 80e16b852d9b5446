"""Tasks that release 0.7.0 left before a retry, after a reminder, or between the questions of a program."""

from __future__ import annotations

import os
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

from airflow.sdk import DAG, task

from airflow_handoff.decorators import ask, once
from airflow_handoff.operators.hitl import ApprovalOperator

IS_RECORDING = bool(os.environ.get("RECORDING"))


def crash_if_told(context):
    """Fail before the task can read its answer."""
    if Path(os.environ["AIRFLOW_HOME"], "crash").exists():
        raise RuntimeError("The worker has crashed.")


def has_freeze_ended(context):
    """Become true with the upgrade."""
    return not IS_RECORDING


#: The delay gives the recorder time to pause the Dag.
RETRY = {"retries": 1, "retry_delay": timedelta(minutes=2), "pre_execute": crash_if_told}

with DAG("retries", schedule=None):

    @task.approval(edit=["amount"], approve_if=has_freeze_ended, **RETRY)
    def corrected() -> dict:
        """Pay this invoice?"""
        return {"amount": 100}

    @task.approval(
        row_key="invoice",
        edit=["amount"],
        allow_exclude=True,
        required_approvals=2,
        approve_if=has_freeze_ended,
        **RETRY,
    )
    def table() -> list:
        """Pay these invoices?"""
        amounts = {"A": Decimal("120.50"), "B": Decimal("80.00"), "C": Decimal("15.25")}
        return [{"invoice": name, "amount": amount} for name, amount in amounts.items()]

    @task.asking(**RETRY)
    def settle() -> dict:
        """Ask about the invoices that were unpaid before the upgrade."""
        invoices = once("load", lambda: ["A", "B", "C"] if IS_RECORDING else [])
        return {name: ask("Pay?", body=name, options=["Approve", "Reject"]).choice for name in invoices}

    @task.runtime("python", **RETRY)
    def program():
        """Ask from a program that a Python task runs."""

    @task
    def deploy():
        """Stand for the work that needs an approval."""

    @task
    def describe(rows):
        """Describe what was approved."""
        return [f"{row['invoice']} {row['amount']}" for row in rows]

    ApprovalOperator(task_id="rejected", subject="Deploy?", approve_if=has_freeze_ended, **RETRY) >> deploy()
    corrected()
    describe(table())
    settle()
    program()

with DAG("program", schedule=None):

    @task.stub(task_id="settle", queue="python")
    def settle_in_program(): ...  # noqa: D103

    settle_in_program()

with DAG("reminder", schedule=None):
    ApprovalOperator(
        task_id="reminded",
        subject="Sign the lease?",
        remind_after=timedelta(seconds=5),
        notifiers=lambda context: None,
    )
