"""Requests of release 0.12.0 with files in object storage, delegates, or a computed list of approvers."""

from __future__ import annotations

import hashlib
import os

from airflow.sdk import DAG, task

from airflow_handoff.operators.hitl import ApprovalOperator

#: It does not compress.
CONTRACT = hashlib.shake_256(b"contract").digest(2_000)


def crash_once(context):
    """Fail the task when it first resumes after the upgrade."""
    if not os.environ.get("RECORDING") and context["ti"].try_number == 1:
        raise RuntimeError("The worker has crashed.")


RETRY = {"retries": 1, "retry_delay": 0, "pre_execute": crash_once}

with DAG("objects", schedule=None):
    for task_id, retry in {"resumed": {}, "retried": RETRY}.items():
        ApprovalOperator(
            task_id=task_id,
            subject="Sign this contract?",
            attachments={"contract.bin": CONTRACT, "errors.csv": b""},
            required_approvals=2,
            **retry,
        )

with DAG("delegated", schedule=None):
    ApprovalOperator(task_id="reassigned", subject="Order the desks?", assigned_users=["dora"])
    for task_id, retry in {"resumed": {}, "retried": RETRY}.items():
        ApprovalOperator(
            task_id=task_id,
            subject="Order the chairs?",
            assigned_users=["dora", "grace"],
            required_approvals=2,
            **retry,
        )

with DAG("unassigned", schedule=None):

    @task
    def owners():
        """Find no owner."""
        return []

    ApprovalOperator(task_id="approve", subject="Drop the table?", assigned_users=owners())
