"""Requests that are assigned by ID, name, number or group.

All user-provided text contains the word MARKER, so that the test can detect leaks.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any

from airflow.sdk import DAG

from airflow_handoff.notifications.builder import build_notifications
from airflow_handoff.operators.hitl import ApprovalOperator

#: Under FAB the ids are numbers, in the order in which the users were created: alice has 2.
PEOPLE = {
    "by_id": [{"id": "2", "name": "Somebody"}],
    "by_name": [{"id": "alice", "name": "alice"}],
    "by_number": [{"id": 2, "name": "A number"}],
    "group": [{"id": "finance", "name": "The finance team"}],
}

with DAG("auth_requests", schedule=None, start_date=datetime(2026, 1, 1)):
    for name, people in PEOPLE.items():
        ApprovalOperator(task_id=name, subject=f"MARKER {name}", body="MARKER body", assigned_users=people)


def keep_links(context: Any) -> None:
    """Store the signed link of each assignee."""
    addresses = {name: f"{name}@example.org" for name in ("alice", "carol")}
    links = {
        notification.address: notification.link for notification in build_notifications(context, addresses)
    }
    context["ti"].xcom_push(key="links", value=links)


with DAG("auth_mailed", schedule=None, start_date=datetime(2026, 1, 1)):
    ApprovalOperator(
        task_id="pay",
        subject="Pay Olaf 4200?",
        assigned_users=["alice", "carol"],
        signed_links=True,
        notifiers=keep_links,
    )
