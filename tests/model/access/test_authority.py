"""Only the intended users decide a request, with FAB and with the simple auth manager."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from airflow.models import Variable
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, pay
from pydantic import BaseModel
from sqlalchemy import delete
from tests.model import roles
from tests.model.run import CHANNELS, Forms, Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM, Scenario
from tests.tiers import mark_full

from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, Group

only_fab = pytest.mark.parametrize("auth_manager", ["fab"], indirect=True)


@pytest.fixture(params=["fab", "simple"], autouse=True)
def auth_manager(airflow, request):
    with airflow.use_auth_manager(request.param):
        yield


def post_callback(run, user, status="success", target="ask", key=None, payload=None):
    body = {"status": status, "payload": payload or {"quantity": 3}}
    headers = {"Idempotency-Key": key} if key else None
    return run.airflow.call(
        user, "POST", f"{run.handoff_path}/callbacks/{target}", json=body, headers=headers
    )


def reassign(run, user, to, assignee=None):
    body = {"to": to, **({"from": assignee} if assignee else {})}
    return run.airflow.call(user, "POST", f"{run.handoff_path}/requests/ask/hand-over", json=body)


def offers_reassignment(run, user):
    page = run.airflow.call(user, "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")
    return any("hand-over" in action for action, _ in Forms(page.text).forms)


def retry(run):
    """Let the next vote kill its worker, so that the task begins again."""
    assert run.answer("cleo").status_code == 200
    run.advance(kill_after=1)
    run.advance()
    assert run.airflow.task_instance(run.dag_id, "ask").try_number == 2


# -- Assignees


def test_a_lookup_that_finds_no_owner_fails_before_asking(airflow):
    def build():
        owners = task(task_id="owners")(lambda: [])()
        ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=owners) >> pay("A")

    run = Payments(airflow, build)
    run.answer("ask", "Approve", user="rita", status=409)
    assert (run.state("ask"), run.paid) == ("failed", [])


# -- Callbacks


@pytest.mark.parametrize("is_early", [True, False])
@pytest.mark.parametrize(
    "arguments", [{}, {"manual": True, "assigned_users": ["ada"]}], ids=["system", "ada"]
)
def test_a_user_cannot_post_in_place_of_the_system(airflow, arguments, is_early):
    run = Run(airflow, CALLBACK, **arguments)
    if not is_early:
        run.advance()
    for status in ("progress", "fatal", "success"):
        assert post_callback(run, "bob", status).status_code == 403
    sender = "ada" if arguments else "olaf"
    first = post_callback(run, sender, key="paid")
    run.advance()
    assert (first.status_code, run.received) == (200, [{"quantity": 3}])
    assert post_callback(run, sender, key="paid").json() == first.json()
    assert post_callback(run, "bob", key="paid").status_code == 403


def test_an_early_callback_waits_until_its_assignees_are_known(airflow):
    run = Run(airflow, CALLBACK, manual=True, assigned_users="{{ 'ada' }}")
    assert post_callback(run, "ada").status_code == 425
    run.advance()
    assert post_callback(run, "bob").status_code == 403
    first = post_callback(run, "ada", key="paid")
    run.advance()
    assert (first.status_code, run.state()) == (200, "success")
    assert post_callback(run, "ada", key="paid").json() == first.json()


@only_fab
def test_the_requester_cannot_avoid_her_exclusion_with_a_callback(airflow):
    run = Run(airflow, CALLBACK, manual=True, allow_self_approval=False)
    assert post_callback(run, "rita").status_code == 425
    run.advance()
    assert [post_callback(run, user).status_code for user in ("rita", "bob")] == [403, 200]


class Payment(BaseModel):
    quantity: int


def test_an_early_callback_to_a_mapped_task_is_validated(airflow, monkeypatch):
    def build(_, **arguments):
        return ExternalCallbackOperator.partial(**arguments).expand(subject=["Export"]).output

    monkeypatch.setattr(Scenario, "_task", build)
    run = Run(airflow, CALLBACK, payload_schema=Payment)
    invalid = post_callback(run, "olaf", target="ask?map_index=0", payload={"quantity": "three"})
    without_index = post_callback(run, "olaf")
    assert (invalid.status_code, without_index.status_code) == (400, 400)
    assert "map_index" in without_index.text


@only_fab
def test_an_early_callback_can_name_the_task_instead_of_its_key(airflow):
    run = Run(airflow, CALLBACK, callback_key="paid")
    assert post_callback(run, "olaf", target="ask?map_index=0").status_code == 400
    assert post_callback(run, "olaf", target="ask").json()["held"]
    run.advance()
    assert run.received == [{"quantity": 3}]


@only_fab
def test_a_lost_early_result_fails_its_task_without_retries(airflow):
    run = Run(airflow, CALLBACK)
    assert post_callback(run, "olaf").json()["held"]
    with create_session() as session:
        session.execute(delete(Variable))
    run.advance()
    assert (run.state(), airflow.task_instance(run.dag_id, "ask").try_number) == ("failed", 1)
    run.clear()
    run.advance()
    assert run.state() == "pending"


# -- Reassignments


def test_a_delegate_cannot_outlast_the_delegation(airflow):
    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.delegate("ada", "bob")
    run.advance()
    assert not offers_reassignment(run, "bob")
    for to, assignee in (("bob", None), ("dan", None), ("dan", "ada")):
        assert reassign(run, "bob", to, assignee).status_code == 403
    run.revoke_delegation("ada", "bob")
    assert run.answer("bob").status_code == 403


def test_an_assignee_who_is_a_delegate_reassigns_only_his_own_place(airflow):
    run = Run(airflow, QUORUM)
    run.delegate("ada", "bob")
    run.advance()
    assert reassign(run, "bob", "dan", "ada").status_code == 403
    assert reassign(run, "bob", "dan").json()["from"] == "bob"


@pytest.mark.parametrize("user", ["ada", *mark_full("olaf")])
def test_a_reassignment_can_be_taken_back(airflow, user):
    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.advance()
    assert reassign(run, "ada", "ada").status_code == 400
    assert reassign(run, "ada", "bob").status_code == 200
    run.advance()
    assert reassign(run, "bob", "dan").status_code == 403
    assert reassign(run, user, "ada").status_code == 200
    run.advance()
    assert run.answer("bob").status_code == 403
    run.clear()
    run.advance()
    assert [run.answer(name).status_code for name in ("bob", "ada")] == [403, 200]


@pytest.mark.parametrize(
    ("change", "voters"),
    [
        ({"assigned_users": ["bob", "cleo", "eve"]}, ["cleo"]),
        ({"allow_delegation": False}, ["cleo"]),
        ({}, ["cleo", "dan"]),
    ],
    ids=["delegator removed", "delegation forbidden", "unchanged"],
)
def test_a_retry_keeps_a_delegates_vote_only_while_he_could_cast_it(airflow, change, voters):
    arguments = {"assigned_users": ["ada", "bob", "cleo"], "required_approvals": 3}
    run = Run(airflow, APPROVAL, **arguments)
    run.delegate("ada", "dan")
    run.approve("dan")
    run.deploy(**arguments | change)
    retry(run)
    assert run.voters() == voters


# -- allow_delegation


def test_votes_cannot_be_given_away(airflow):
    groups = [Group(name="finance", users=["ada"]), Group(name="security", users=["bob"])]
    run = Run(airflow, APPROVAL, assigned_users=None, groups=groups, allow_delegation=False)
    run.delegate("ada", "dan")
    run.advance()
    run.delegate("bob", "ada")
    assert not offers_reassignment(run, "ada")
    for user in ("ada", "admin"):
        assert reassign(run, user, "dan", "ada").status_code == 403
    assert not run.links("dan")
    assert [run.answer("dan", channel=channel).status_code < 400 for channel in CHANNELS] == [False] * 5
    run.approve("ada")
    assert run.state() == "pending"
    run.approve("bob")
    assert run.state() == "success"


@only_fab
def test_an_open_request_keeps_its_rules_until_it_is_cleared(airflow):
    run = Run(airflow, QUORUM)
    run.advance()
    assert reassign(run, "ada", "dan").status_code == 200
    run.deploy(allow_delegation=False)
    run.approve("dan")
    assert run.voters() == ["dan"]
    run.clear()
    run.advance()
    assert run.answer("dan").status_code == 403


def delegate_to(run, receiver):
    until = datetime.now(UTC) + timedelta(days=1)
    return run.ok("ada", "POST", "/handoff/v1/delegations", to=receiver, until=until.isoformat())


@only_fab
def test_a_delegation_counts_only_what_the_delegate_can_answer(airflow):
    airflow.delete_requests()
    runs = [Run(airflow, APPROVAL), Run(airflow, APPROVAL), Run(airflow, APPROVAL, allow_delegation=False)]
    for run in runs:
        run.advance()
    roles.add_user(airflow, "narrow", "Approver", dags=f"DAG:{runs[0].dag_id}")
    result = delegate_to(runs[0], "narrow")
    assert result["open_requests"] == 1
    forbidden, no_permission = result["limits"]
    assert "1 pending request for which delegation is not allowed" in forbidden
    assert "1 pending request for which the delegate has no permission" in no_permission
