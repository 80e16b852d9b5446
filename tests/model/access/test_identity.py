"""Users are identified by account, and a check that cannot be made denies access."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest
from airflow.models import Log, Variable
from airflow.sdk import DAG
from airflow.utils.session import create_session
from cryptography.fernet import Fernet
from dev.payments import Payments, pay
from dev.receivers import build_smtp_environment, run_mail_server
from sqlalchemy import event, update
from sqlalchemy.exc import OperationalError
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, USERS
from tests.tiers import mark_full

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware


@pytest.mark.parametrize("assignee", ["rita", "rita@example.org"])
def test_requester_is_excluded_after_editing_her_name(airflow, assignee):
    run = Run(airflow, QUORUM, assigned_users=["ada", "bob", assignee])
    airflow.edit_user("rita", last_name="Married")
    run.advance()
    assert [run.answer("rita", channel=one).status_code for one in ("rest", "airflow", "page")] == [403] * 3
    assert [user["id"] for user in run.request()["handoff"]["assigned"]] == ["ada", "bob"]
    assert not run.links("rita")
    assert run.reassign("ada", "rita").status_code == 400


def test_requester_is_excluded_if_the_worker_cannot_identify_her(airflow, separate_execution_api):
    run = Run(airflow, QUORUM)
    run.advance()
    airflow.edit_user("rita", last_name="Married")
    run.delegate("rita", "dan")
    run.advance()
    assert [run.answer(user).status_code for user in ("rita", "dan")] == [403, 403]
    run.approve()
    assert run.received


def test_task_fails_if_the_requester_cannot_be_identified(airflow):
    run = Run(airflow, QUORUM, retries=0)
    airflow.edit_user("rita", last_name="Married", username="rita2")
    run.delete_audit_log()
    run.advance()
    assert run.state() == "failed"


def test_user_assigned_by_email_address_has_one_vote(airflow):
    addresses = {address: address.lower() for address in ("Ada@example.org", "bob@example.org")}
    run = Run(airflow, QUORUM, assigned_users=list(addresses), notifiers=RequestMail(addresses=addresses))
    run.approve("ada")
    assert run.answer("ada", channel="link").status_code == 409
    assert run.answer("cleo").status_code == 403
    run.approve("bob")
    assert run.received


@pytest.mark.compat
def test_only_assignees_with_permission_can_answer(airflow):
    run = Run(airflow, APPROVAL, assigned_users=["ada", "viewer", "cleo"])
    run.advance()
    airflow.edit_user("cleo", active=False)
    for user in (None, "viewer", "bob", "cleo", "olaf", "admin"):
        for channel in ("rest", "airflow", "page"):
            assert run.answer(user, channel=channel).status_code in (401, 403), (user, channel)
    assert not run.request()["response_received"]
    assert run.answer("ada", channel="page").status_code < 400


@pytest.mark.parametrize("scenario", [QUORUM, *mark_full(APPROVAL)], ids=repr)
def test_roles_and_email_addresses_need_no_resolver(airflow, scenario):
    run = Run(airflow, scenario, assigned_users=["role:Op", "email:dan@example.org"])
    run.advance()
    assert run.answer("ada").status_code == 403
    run.approve(*["olaf", "dan"][: scenario.quorum])
    assert run.received


def test_delegations_are_checked_when_the_answer_arrives(airflow):
    run = Run(airflow, QUORUM)
    run.delegate("ada", "dan")
    run.advance()
    delegation = {"from": "bob", "to": "olaf", "until": "2099-01-01T00:00:00Z"}
    Variable.set("handoff_delegations", json.dumps([delegation]))
    assert run.answer("dan").status_code == 403
    run.approve("olaf")
    assert [vote["for_whom"] for vote in run.request()["handoff"]["votes"]] == ["bob"]


def test_revocation_while_the_task_is_notifying_the_delegate_applies(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    run.delegate("ada", "dan")
    run.revoke_delegation("ada", "dan")
    run.delegate("ada", "olaf")
    run.advance()
    assert run.answer("dan").status_code == 403
    assert {user["id"] for user in run.request()["assigned_users"]} & {"dan", "olaf"} == {"olaf"}


def test_deleting_the_revocations_enables_links_again(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    link = run.links("ada")[-1]
    run.ok("ada", "POST", "/handoff/v1/links/end", person="ada")
    assert airflow.call(None, "GET", link).status_code in (403, 410)
    run.ok("olaf", "DELETE", "/api/v2/variables/handoff_ended_links")
    assert airflow.call(None, "GET", link).status_code == 200


def test_later_links_go_to_the_changed_connection(airflow, monkeypatch):
    run = Run(airflow, APPROVAL, remind_after=timedelta(hours=1))
    run.advance()
    with run_mail_server() as (port, emails):
        monkeypatch.setenv(*build_smtp_environment(port).popitem())
        airflow.clock.shift(timedelta(hours=2))
        run.advance()
    assert "/handoff/link?" in emails[0].get_body("plain").get_content()


def test_links_are_disabled_if_the_revocations_cannot_be_decrypted(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    run.ok("admin", "POST", "/handoff/v1/links/end", person="cleo")
    with create_session() as session:
        value = Fernet(Fernet.generate_key()).encrypt(b"{}").decode()
        session.execute(update(Variable.__table__).values(val=value, is_encrypted=True))
    assert airflow.call(None, "GET", run.links("cleo")[0]).status_code == 503


def test_user_cannot_mark_an_approval_as_successful(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    path, body = f"{run.path}/taskInstances/ask", {"new_state": "success"}
    for cookie in ("_token={}", "_token={}; _token=stale", "_token=stale; _token={}"):
        headers = {"cookie": cookie.format(airflow.token("bob"))}
        assert airflow.call(None, "PATCH", path, json=body, headers=headers).status_code in (401, 403)
    assert run.state() == "pending"
    headers = {"cookie": f"_token={airflow.token('olaf')}"}
    assert airflow.call(None, "PATCH", path, json=body, headers=headers).status_code == 200


def test_distinct_from_fails_if_the_earlier_approvers_are_unknown(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        first = ApprovalOperator(task_id="ask", subject="Review")
        first >> ApprovalOperator(task_id="pay", subject="Release", distinct_from="ask")
    airflow.deploy(dag)
    run.approve("ada")
    assert run.answer("ada", task_id="pay").status_code == 403
    run.delete_xcoms()
    run.clear("pay")
    run.advance()
    assert run.state("pay") == "failed"


def test_answer_is_not_stored_without_its_audit_log_entry(airflow):
    run = Run(airflow, QUORUM)
    run.advance()

    def disconnect(mapper, connection, entry):
        if entry.event == "handoff_answer":
            raise OperationalError("INSERT INTO log", None, ConnectionResetError())

    event.listen(Log, "before_insert", disconnect)
    try:
        responses = [run.answer("ada", channel=channel) for channel in ("rest", "airflow")]
    finally:
        event.remove(Log, "before_insert", disconnect)
    assert [(one.status_code, one.headers["retry-after"]) for one in responses] == [(503, "5")] * 2
    assert (run.state(), run.request()["response_received"]) == ("pending", False)


def test_voters_of_an_earlier_attempt_are_sent_the_outcome(airflow):
    notifier = RequestMail(addresses={name: f"{name}@example.org" for name in USERS})
    run = Run(airflow, QUORUM, answered_notifiers=notifier)
    run.advance()
    run.answer("ada")
    run.advance(kill_after=1)
    airflow.emails.clear()
    run.approve("bob")
    assert {email["To"].addresses[0].username for email in airflow.emails} == {"ada", "bob", "cleo", "rita"}


def test_the_result_has_the_username(airflow):
    """Airflow 3.4 itself records the display name, which is Ada Example."""
    run = Payments(airflow, lambda: pay(ApprovalOperator(task_id="ask", subject="Pay?").output))
    run.answer("ask", "Approve")
    assert run.paid[0]["responded_by_user"]["name"] == "ada"


def test_user_is_identified_by_the_header_of_a_proxy(airflow, monkeypatch):
    """An auth manager's middleware runs inside Handoff's, so it also authenticates the internal calls."""
    layer = airflow.client.app.middleware_stack
    while not isinstance(layer, HandoffMiddleware):
        layer = layer.app
    inner = layer.app

    async def authenticate(scope, receive, send):
        headers = dict(scope["headers"])
        if name := headers.get(b"x-proxy-user"):
            headers[b"authorization"] = f"Bearer {airflow.token(name.decode())}".encode()
        await inner({**scope, "headers": list(headers.items())}, receive, send)

    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.advance()
    monkeypatch.setattr(layer, "app", authenticate)
    path = f"/handoff/v1/requests?dag_id={run.dag_id}"
    assert airflow.call(None, "GET", path).status_code == 401
    listed = airflow.call(None, "GET", path, headers={"x-proxy-user": "ada"})
    assert (listed.status_code, listed.json().get("total_entries")) == (200, 1)
