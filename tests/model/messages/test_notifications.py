"""When notifications are sent, retried and timed."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest
from dev.receivers import run_web_server
from tests.model.run import Run
from tests.model.scenarios import APPROVAL
from tests.tiers import mark_full

from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.webhook import RequestWebhook
from airflow_handoff.operators import hitl


def wait(run, **duration):
    """Let time pass."""
    run.airflow.clock.shift(timedelta(**duration))
    run.advance()


@pytest.mark.full
def test_timers_pause_over_the_weekend(airflow):
    """A request from Friday noon is reminded on Monday, escalated on Tuesday and approved on Wednesday."""
    now = datetime.now(UTC)
    airflow.clock.shift(timedelta(days=11 - now.weekday(), hours=12 - now.hour))
    run = Run(
        airflow,
        APPROVAL,
        assigned_users=["ada"],
        business_hours=hitl.BusinessHours(timezone="UTC"),
        remind_after=timedelta(days=1),
        escalation=[hitl.EscalationStep(after=timedelta(days=2), users=["dan"])],
        response_timeout=timedelta(hours=60),
        defaults="Approve",
    )
    run.advance()
    for recipients in ([], [], ["ada@example.org"], ["dan@example.org"]):
        airflow.emails.clear()
        wait(run, days=1, minutes=5)
        assert (run.state(), [email["To"] for email in airflow.emails]) == ("pending", recipients)
    wait(run, days=1)
    assert run.state("pay") == "success"


@pytest.mark.full
@pytest.mark.parametrize("convert", [str, *mark_full(lambda due: due, lambda due: due.replace(tzinfo=None))])
def test_a_datetime_is_a_due_date(airflow, convert):
    """A template renders it as a string."""
    due = convert(datetime.now(UTC) + timedelta(hours=3))
    run = Run(airflow, APPROVAL, response_timeout=due, defaults="Approve")
    wait(run, hours=2)
    assert run.state() == "pending"
    wait(run, hours=2)
    assert run.state("pay") == "success"


def test_email_goes_to_the_address_of_the_account(airflow):
    """An entry in ``addresses`` takes precedence."""
    notifier = RequestMail(addresses={"bob": "robert@example.org"})
    Run(airflow, APPROVAL, assigned_users=["ada", "bob"], notifiers=notifier).advance()
    assert [email["To"] for email in airflow.emails] == ["ada@example.org", "robert@example.org"]


def test_a_wrong_slack_member_does_not_repeat_the_message(airflow):
    """The page shows Slack's error code."""
    run = Run(airflow, APPROVAL, notifiers=RequestSlackMessage(shared="#pay", addresses={"ada": "UGONE"}))
    for _ in range(3):
        wait(run, hours=1)
    assert len(airflow.slack.messages) == 1
    page = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")
    assert "channel_not_found" in page.text


def test_a_later_retry_keeps_the_idempotency_key(airflow, monkeypatch):
    """The channel that was notified the first time gets no second message."""
    with run_web_server(503, 503, 503) as (url, caught):
        monkeypatch.setenv(
            "AIRFLOW_CONN_HOOK", json.dumps({"conn_type": "http", "host": url, "password": "key-1"})
        )
        notifiers = [RequestWebhook(webhook_conn_id="hook"), RequestSlackMessage(shared="#pay")]
        run = Run(airflow, APPROVAL, assigned_users=["ada"], notifiers=notifiers)
        for _ in range(3):
            wait(run, hours=1)
    ids = [json.loads(one["body"])["id"] for one in caught]
    assert (len(ids), len(set(ids)), len(airflow.slack.messages)) == (4, 1, 1)


@pytest.mark.compat
def test_only_deliveries_since_the_last_clear_let_a_timeout_approve(airflow, monkeypatch):
    """The page says beforehand that the timeout fails, and afterwards why."""
    run = Run(airflow, APPROVAL, notifiers=RequestMail(), defaults="Approve", remind_after=timedelta(hours=1))
    url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask"
    run.advance()
    monkeypatch.setattr(RequestMail, "send", Mock(side_effect=ConnectionError))
    airflow.clock.shift(timedelta(hours=1))
    assert run.advance(kill_after=1)
    assert "chosen automatically" in airflow.call("ada", "GET", url).text
    run.clear()
    run.advance()
    assert "the request expires, because no user could be notified" in airflow.call("ada", "GET", url).text
    for _ in range(2):
        wait(run, days=1)
    assert (run.state(), run.received) == ("failed", [])
    assert "RequestMail failed: 4 recipients (ConnectionError)" in airflow.call("ada", "GET", url).text


@pytest.mark.compat
def test_an_address_that_fab_has_invented_does_not_let_a_timeout_approve(airflow):
    """FAB's placeholder for a last name is not shown, and does not help to imitate another user."""
    run = Run(airflow, APPROVAL, assigned_users=["ada"], notifiers=RequestMail(), on_timeout="auto_approve")
    airflow.edit_user("ada", email="ada@email.notfound", last_name="-")
    airflow.edit_user("dan", first_name="Bob Example", last_name="-")
    run.advance()
    url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask"
    for user in ("ada", "bob"):
        page = airflow.call(user, "GET", url).text
        assert ("Ada" in page, "Ada -" in page) == (True, False)
    assert "no user could be notified" in page
    assert "Bob Example (dan)" in airflow.call("ada", "GET", "/handoff/out-of-office").text
    wait(run, days=2)
    assert (run.state(), run.received, airflow.emails) == ("failed", [], [])
