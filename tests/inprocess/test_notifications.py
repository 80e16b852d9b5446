"""A test's requests tell nobody, and the test can see who would be told."""

from __future__ import annotations

import json
import os
import sys
from datetime import timedelta

import pytest
from airflow.models import Connection
from airflow.providers.smtp.notifications.smtp import SmtpNotifier
from airflow.sdk import DAG, BaseHook
from airflow.utils.session import create_session
from dev.receivers import build_smtp_environment, run_mail_server

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.testing import inherited

ADDRESSES = {"ada": "ada@example.org", "grace": "grace@example.org"}


@pytest.fixture
def emails(monkeypatch):
    """Set ``smtp_default`` to a mail server, and return what it receives."""
    with run_mail_server() as (port, received):
        monkeypatch.setenv(*build_smtp_environment(port).popitem())
        yield received


@pytest.fixture
def inherit(monkeypatch):
    """Return a function after which the current connections seem to come from the shell."""
    return lambda: monkeypatch.setenv(inherited.RECORD_VARIABLE, inherited.fingerprint_connections())


def build_dag(*notifiers, **arguments):
    """Return a Dag with one request."""
    notifiers = list(notifiers) or [RequestMail(addresses=ADDRESSES, from_email="airflow@example.org")]
    with DAG("telling") as flow:
        ApprovalOperator(
            task_id="ask", subject="Pay?", assigned_users=list(ADDRESSES), notifiers=notifiers, **arguments
        )
    return flow


def test_withheld_message_is_recorded_and_counts_as_delivered(human, emails, inherit):
    """A timeout approves only if the approvers were told."""
    inherit()
    human.will_time_out("ask")
    run = human.run(
        build_dag(signed_links=True, response_timeout=timedelta(days=1), on_timeout="auto_approve")
    )
    assert (run.xcom("ask")["chosen_options"], emails) == (["Approve"], [])
    assert [
        (one.event, one.user, one.address, one.subject[:4], one.withheld) for one in run.notifications
    ] == [("asked", user, address, "Pay?", True) for user, address in ADDRESSES.items()]


@pytest.mark.parametrize("is_inherited", [False, True])
def test_connection_of_the_test_or_an_allowed_one_is_used(human, emails, inherit, is_inherited):
    """Its messages are recorded too."""
    if is_inherited:
        inherit()
    run = human.run(build_dag(), wait=False, allow_connections=["smtp_default"] if is_inherited else [])
    assert (len(emails), [one.withheld for one in run.notifications]) == (2, [False, False])


def test_secrets_backend_serves_no_notifier(human, emails, monkeypatch, tmp_path):
    """That includes another provider's notifier, and a function that catches its errors."""
    connections = tmp_path / "connections.env"
    connections.write_text(f"smtp_default={os.environ['AIRFLOW_CONN_SMTP_DEFAULT']}")
    monkeypatch.delenv("AIRFLOW_CONN_SMTP_DEFAULT")
    # Airflow 3.4 would keep this backend for later tests.
    for module in filter(None, map(sys.modules.get, ("airflow.configuration", "airflow.sdk.configuration"))):
        monkeypatch.setattr(module, "_secrets_backend_cache", {}, raising=False)
    monkeypatch.setenv("AIRFLOW__SECRETS__BACKEND", "airflow.secrets.local_filesystem.LocalFilesystemBackend")
    monkeypatch.setenv(
        "AIRFLOW__SECRETS__BACKEND_KWARGS", json.dumps({"connections_file_path": str(connections)})
    )
    attempts = []

    def page(context):
        try:
            attempts.append(BaseHook.get_connection("smtp_default").conn_id)
        except Exception:
            attempts.append("other credentials")

    standard = SmtpNotifier(to="{{ ti.task_id }}@example.org", subject="Pay?", html_content="Pay?")
    run = human.run(build_dag(standard, page), wait=False)
    assert (emails, attempts) == ([], [])
    assert [(one.notifier, one.arguments.get("to"), one.withheld) for one in run.notifications] == [
        ("SmtpNotifier", "ask@example.org", True),
        ("page", None, True),
    ]
    human.run(build_dag(page), wait=False, allow_connections=["smtp_default"])
    assert attempts == ["smtp_default"]


def test_connection_in_the_test_database_wins_over_an_inherited_one(human, emails, inherit):
    """Only the test can have stored it."""
    inherit()
    hosts = []
    with create_session() as session:
        session.add(connection := Connection(conn_id="smtp_default", conn_type="smtp", host="127.0.0.2"))
    try:
        human.run(
            build_dag(lambda context: hosts.append(BaseHook.get_connection("smtp_default").host)), wait=False
        )
    finally:
        with create_session() as session:
            session.delete(connection)
    assert hosts == ["127.0.0.2"]
