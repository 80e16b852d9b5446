"""Requests for the page tests: with links, with a second round, and with notifications."""

from __future__ import annotations

from airflow.sdk import DAG

from airflow_handoff.notifications.apprise import RequestAppriseMessage
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.webhook import RequestWebhook
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator

with DAG("pages_tries", schedule=None, catchup=False):
    HITLOperator(task_id="choose", subject="Which of try {{ ti.try_number }}?", options=["a", "b"])

with DAG("pages_approval", schedule=None, catchup=False):
    ApprovalOperator(
        task_id="approve",
        subject="{{ dag_run.conf.get('what', 'Pay invoice') }} {{ dag_run.conf.get('number', 7) }}?",
        body="To *Example Ltd.*, 120.50 EUR",
        signed_links=True,
    )

with DAG("pages_notified", schedule=None, catchup=False):
    ApprovalOperator(
        task_id="approve",
        subject="Ship order {{ dag_run.conf['order'] }}?",
        assigned_users=[{"id": "mona@example.org", "name": "Mona"}],
        signed_links=True,
        notifiers=[
            RequestMail(smtp_conn_id="pages_mail", from_email="airflow@example.org"),
            RequestSlackMessage(slack_conn_id="pages_chat", addresses={"mona@example.org": "U1"}),
            RequestAppriseMessage(apprise_conn_id="pages_push", addresses={"mona@example.org": "her-phone"}),
            RequestWebhook(webhook_conn_id="pages_hook", subject="Order {{ dag_run.conf['order'] }}"),
        ],
    )
