"""The same requests of release 0.8.0 in three Dags, which are named after how they continue."""

from __future__ import annotations

import os
from datetime import UTC, datetime

from airflow.sdk import DAG, task

from airflow_handoff.decorators import ask
from airflow_handoff.notifications.builder import build_notifications
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

IS_RECORDING = bool(os.environ.get("RECORDING"))
ADDRESSES = {"ada": "ada@example.org", "grace": "grace@example.org"}


def crash_once(context):
    """In the Dag ``retried``, fail when the task first resumes after the upgrade."""
    ti = context["ti"]
    if not IS_RECORDING and ti.dag_id == "retried" and ti.try_number == 1:
        raise RuntimeError("The worker has crashed.")


def store_link(context):
    """Store Ada's signed link. It is dated so that the fixture does not expire."""
    if IS_RECORDING:
        sent_at = datetime(2098, 1, 1, tzinfo=UTC)
        (notification,) = build_notifications(context, {"ada": ADDRESSES["ada"]}, now=sent_at)
        context["ti"].xcom_push(key="link", value=notification.link)


RETRY = {"retries": 1, "retry_delay": 0, "pre_execute": crash_once}


@task.asking(**RETRY)
def settle() -> list:
    """Ask the same question twice, which needs version 3 of a conversation."""
    return [ask("Pay?", body=body, options=["Approve", "Reject"]).choice for body in "AAB"]


@task.approval(edit=["password"], required_approvals=2, **RETRY)
def account() -> dict:
    """Create this account?"""
    return {"login": "reports", "password": "proposed-example"}


@task.runtime("python", **RETRY)
def program():
    """Ask from a bundle that has two modules and a data file."""


for dag_id in ("resumed", "retried", "cleared"):
    with DAG(dag_id, schedule=None):
        ApprovalOperator(
            task_id="mailed",
            subject=f"Order the lamps ({dag_id})?",
            assigned_users=list(ADDRESSES),
            notifiers=RequestMail(addresses=ADDRESSES, from_email="airflow@example.org"),
            **RETRY,
        )
        ApprovalOperator(
            task_id="linked",
            subject="Order the shelves?",
            assigned_users=["ada"],
            signed_links=True,
            notifiers=store_link,
            **RETRY,
        )
        ApprovalOperator(
            task_id="rejected", subject="Order the sofa?", approve_if=lambda context: not IS_RECORDING
        )
        settle()
        account()
        program()
