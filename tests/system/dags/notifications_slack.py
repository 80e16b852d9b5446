"""Requests that are posted to Slack."""

from __future__ import annotations

from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, task

from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.operators.hitl import ApprovalOperator

MEMBERS = {"alice": "UALICE", "bob": "UBOB"}

with DAG("notifications_quorum"):
    ApprovalOperator(
        task_id="approve",
        subject="Release 2.4?",
        assigned_users=list(MEMBERS),
        required_approvals=2,
        comment="required",
        notifiers=RequestSlackMessage(addresses=MEMBERS, shared="#{{ run_id }}", interactive=True),
    )

with DAG("notifications_standard"):
    standard.ApprovalOperator(
        task_id="approve",
        subject="Publish {{ run_id }}?",
        assigned_users=[{"id": "alice", "name": "alice"}],
        notifiers=RequestSlackMessage(addresses={"alice": "USTANDARD"}, interactive=True),
    )

with DAG("notifications_supersede"):

    @task
    def deploy() -> None:
        """Do nothing."""

    notifier = RequestSlackMessage(shared="#{{ run_id }}", interactive=True)
    (
        ApprovalOperator(
            task_id="approve",
            subject="Deploy?",
            approval_key="{{ dag_run.conf['target'] }}",
            supersede=True,
            notifiers=notifier,
        )
        >> deploy()
    )
