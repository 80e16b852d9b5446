"""The value that is released and the users who may answer, when several features are combined."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta
from decimal import Decimal

import pytest
from airflow.providers.fab.auth_manager.models import User
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, invoices, pay, review
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM

from airflow_handoff.decorators import Question, ask
from airflow_handoff.operators import hitl
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group

pytestmark = pytest.mark.full

HOUR = timedelta(hours=1)
REFUND = {"amount": Decimal("42.10"), "due": date(2027, 1, 15), "note": None}


@pytest.mark.parametrize(
    ("result", "revision", "edit", "released"),
    [
        ("Refund 4200", Question(body="Refund 42"), False, "Refund 42"),
        (
            "Refund 4200",
            hitl.Question(subject="s", body="Refund 42", options=("Approve", "Reject")),
            False,
            "Refund 42",
        ),
        ({"amount": 4200}, Question(result=REFUND), False, REFUND),
        ({"amount": 4200}, Question(result=REFUND), True, REFUND),
        ({"amount": 4200}, Question(body="Refund 42"), False, None),
        ("Refund 4200", Question(subject="Refund 42"), False, None),
    ],
)
def test_revision_releases_what_was_last_shown(airflow, result, revision, edit, released):
    def build():
        pay(task.approval(task_id="ask", edit=edit, revise=lambda *_: revision)(lambda: result)())

    run = Payments(airflow, build)
    run.answer("ask", "Reject")
    if released is None:
        assert run.state("ask") == "failed"
        return
    shown = airflow.call("ada", "GET", f"{run.path}/taskInstances/ask/-1/hitlDetails").json()
    assert "4200" not in f"{shown['body']} {shown['params']}"
    run.answer("ask", "Approve")
    assert run.paid == [released]


def test_approved_items_run_if_the_first_one_is_rejected(airflow):
    def build():
        found = invoices()
        review.expand(invoice=found) >> pay.expand(value=found)

    run = Payments(airflow, build)
    for index, option in enumerate(("Reject", "Reject", "Approve")):
        run.answer("review", option, index=index)
    assert (run.paid, run.state("pay", 0)) == (["C"], "skipped")


@pytest.mark.parametrize("release_first", [False, True])
def test_distinct_from_covers_an_approval_that_is_repeated(airflow, release_first):
    def build():
        release = ApprovalOperator(task_id="release", subject="Release?", distinct_from=["review"])
        review("A") >> release >> pay("A")

    run = Payments(airflow, build)
    run.answer("review", "Approve")
    assert run.clear("review").status_code == 409
    run.clear("review", user="olaf")
    for task_id in ("release", "review") if release_first else ("review", "release"):
        run.answer(task_id, "Approve", user="bob")
    assert (run.paid, run.state("release")) == ([], "pending")
    run.answer("release", "Approve", user="cleo")
    assert run.paid == ["A"]


def test_each_question_defaults_to_the_assignees_of_the_decorator(airflow):
    def questions():
        ask("Details?", assigned_users=["bob"])
        ask("Pay?")

    run = Payments(
        airflow, lambda: task.asking(task_id="ask", assigned_users=["ada"])(questions)() >> pay("A")
    )
    run.answer("ask", "OK", user="bob")
    run.answer("ask", "OK", user="bob", status=403)
    run.answer("ask", "OK")
    assert run.paid == ["A"]


@pytest.mark.parametrize("policy", [{}, {"required_approvals": 1}])
@pytest.mark.parametrize("value", ["", None, []])
def test_empty_assignees_do_not_open_the_request_silently(airflow, policy, value):
    def build():
        users = (
            "{{ dag_run.conf.get('approver', '') }}"
            if value == ""
            else task(task_id="users")(lambda: value)()
        )
        ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=users, **policy)

    assert Payments(airflow, build).state("ask") == "failed"


@pytest.mark.parametrize(
    "twice", [["role:Op", "olaf"], ["olaf", "Olaf@example.org"], ["olaf@example.org", "role:Op"]], ids=str
)
def test_one_account_is_one_assignee(airflow, twice):
    run = Run(airflow, APPROVAL, assigned_users=[*twice, "ada"], required_approvals="all")
    run.advance()
    assert [one["name"] for one in run.request()["handoff"]["assigned"]] == ["olaf", "ada"]
    run.approve("olaf", "ada")
    assert run.received


@pytest.mark.parametrize("voters", [("ada", "dan"), ("dan", "ada")], ids=str)
def test_delegate_of_two_votes_for_the_group_that_needs_it(airflow, voters):
    groups = [Group(name="sre", users=["ada", "bob"]), Group(name="security", users=["cleo"])]
    run = Run(airflow, APPROVAL, assigned_users=None, groups=groups)
    for user in ("bob", "cleo"):
        run.delegate(user, "dan")
    run.advance()
    page = airflow.call("dan", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")
    assert "answering for <bdi>Cleo Example" in page.text
    run.approve(*voters)
    assert run.received


def test_user_cannot_take_over_the_slot_of_a_deactivated_user(airflow):
    run = Run(airflow, APPROVAL, assigned_users=["ada", "cleo"])
    run.advance()
    airflow.edit_user("cleo", active=False)
    path, body = f"{run.handoff_path}/requests/ask/hand-over", {"from": "cleo", "to": "dan"}
    assert [airflow.call(user, "POST", path, json=body).status_code for user in ("dan", "olaf")] == [403, 200]


def test_new_account_inherits_no_link_vote_or_delegation(airflow):
    run = Run(airflow, QUORUM)
    run.approve("cleo")
    run.delegate("cleo", "dan")
    run.delegate("bob", "cleo")
    run.advance()
    airflow.clock.shift(HOUR)
    with create_session() as session:
        created = session.get(User, airflow.user_ids["cleo"]).created_on
    airflow.edit_user("cleo", created_on=datetime.now())  # SQLite gives the new account the same ID.
    try:
        assert airflow.call(None, "GET", run.links("cleo")[0]).status_code in (403, 410)
        assert [run.answer(user, "Reject").status_code for user in ("cleo", "dan")] == [403, 403]
        assert run.ok("admin", "GET", "/handoff/v1/delegations")["delegations"] == []
    finally:
        airflow.edit_user("cleo", created_on=created)


def test_lists_agree_with_the_answer_endpoint(airflow):
    run = Run(airflow, APPROVAL, assigned_users=["ada"], escalation=EscalationStep(after=HOUR, users=["bob"]))
    run.advance()

    def may_answer():
        inbox = airflow.call("bob", "GET", f"/handoff/inbox?dag={run.dag_id}").text
        (pending,) = run.ok("bob", "GET", f"/handoff/v1/pending?dag_id={run.dag_id}")["hitl_details"]
        return bool(re.search(rf"answer\?dag_id={run.dag_id}&", inbox)), pending["mine"]

    assert (may_answer(), run.answer("bob").status_code) == ((False, False), 403)
    airflow.clock.shift(HOUR)
    run.advance()
    assert (may_answer(), run.answer("bob").status_code) == ((True, True), 200)


def callback(run):
    body, headers = {"status": "success", "payload": {"id": 7}}, {"Idempotency-Key": "job-7"}
    response = run.airflow.call(
        "olaf", "POST", f"{run.handoff_path}/callbacks/ask", json=body, headers=headers
    )
    assert response.status_code == 200, response.text


@pytest.mark.parametrize("is_waiting", [False, True])
def test_callback_is_delivered_again_after_a_clear(airflow, is_waiting):
    run = Run(airflow, CALLBACK)
    for _ in range(2):
        if is_waiting:
            run.advance()
        callback(run)
        run.advance()
        run.clear()
    assert run.received == [{"id": 7}] * 2


def test_early_callback_of_a_deleted_run_is_ignored_without_the_plugin(airflow, separate_execution_api):
    run = Run(airflow, CALLBACK)
    callback(run)
    run.recreate()
    run.advance()
    assert run.state() == "pending"


@pytest.mark.parametrize("is_waiting", [False, True])
@pytest.mark.parametrize(
    ("payload", "status"),
    [(f"[{'1,' * 30_000}1]", 200), (f"{'[' * 31}1{']' * 31}", 200), (f"{'[' * 32}1{']' * 32}", 400)],
    ids=["large", "deep", "too deep"],
)
def test_early_and_expected_callbacks_have_the_same_limits(airflow, is_waiting, payload, status):
    run = Run(airflow, CALLBACK)
    if is_waiting:
        run.advance()
    response = airflow.call(
        "olaf", "POST", f"{run.handoff_path}/callbacks/ask", content=f'{{"payload":{payload}}}'
    )
    run.advance()
    assert (response.status_code, run.state()) == (status, "success" if status == 200 else "pending")


def test_callback_task_reminds_and_escalates_once(airflow):
    events = []

    def notifier(context):
        events.append(context.get("handoff", {}).get("event"))

    step = EscalationStep(after=2 * HOUR, users=["bob"], exclusive=True)
    run = Run(airflow, CALLBACK, remind_after=HOUR, escalation=step, notifiers=notifier)
    for _ in range(4):
        run.advance()
        airflow.clock.shift(HOUR)
    callback(run)
    run.advance()
    assert (events, run.received) == ([None, "reminded", "escalated"], [{"id": 7}])
