"""What a request's page says about its votes, the earlier stages of its run, and newer runs."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, task
from dev.payments import Payments
from tests.model.history_pages import read_list_rows, strip_markup
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, RESULT_QUORUM, TIMEOUT

from airflow_handoff._store.answers import is_sqlite
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group, HITLOperator

pytestmark = pytest.mark.full


def page(run, user="rita", task_id="ask", zone="UTC", index=-1):
    path = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id={task_id}&map_index={index}"
    return run.airflow.call(user, "GET", path, headers={"cookie": f"handoff-zone={zone}"}).text


def events(markup):
    """Return the timeline's answers, without their times and the labels of folded changes."""
    side = re.sub(r"<time.*?</time>|<summary>\d+ changes?</summary>", "", markup.partition("<h2>Timeline")[2])
    return [strip_markup(item) for item in re.findall(r"<li.*?</li>", side, re.DOTALL)]


def vote(run, user, approved=True, task_id="ask", **body):
    run.advance()
    run.ok(user, "POST", f"{run.handoff_path}/approve/{task_id}", approved=approved, **body)
    run.advance()


@pytest.mark.parametrize("suffix", [pytest.param("", marks=pytest.mark.full), "@example.org"])
def test_closed_request_keeps_its_votes(airflow, suffix):
    mail = RequestMail(addresses={f"ada{suffix}": "ada@example.org"})
    users = [f"{name}{suffix}" for name in ("ada", "bob", "cleo")]
    run = Run(airflow, RESULT_QUORUM, assigned_users=users, notifiers=[mail])
    vote(run, "cleo", comment="Looks right")
    vote(run, "bob", data={"quantity": 2}, comment="One was returned")
    pending = events(page(run))
    assert run.answer("ada", channel="link").status_code == 200
    run.advance()
    closed = events(page(run))
    assert (closed[:2], len(closed)) == (pending, 3)
    assert ("Looks right" in closed[0], "3 → 2 One was returned" in closed[1]) == (True, True)
    assert events(page(run, "admin")) == closed
    assert "One was returned" not in airflow.call(None, "GET", run.links("ada")[-1]).text
    run.delete_xcoms()  # A custom XCom backend also hides the outcome from the API server.
    assert events(page(run))[1:] == closed[1:]
    assert "no longer applies" in events(page(run))[0]


def test_vote_that_the_task_refuses_is_marked_at_once(airflow, monkeypatch):
    run = Run(airflow, QUORUM)
    monkeypatch.setattr("airflow_handoff._request.content.Content.check_answer", lambda *_: ["No."])
    vote(run, "ada")
    assert [("no longer applies" in one, "not accepted" in one) for one in events(page(run))] == [
        (True, False),
        (False, True),
    ]


def test_rejection_does_not_mention_the_approve_endpoint(airflow):
    run = Run(airflow, APPROVAL)
    vote(run, "ada", approved=False)
    assert events(page(run)) == ["Ada Example rejected"]
    assert "rejected · via REST API" in page(run)


def test_times_are_in_one_zone(airflow):
    steps = [EscalationStep(after=timedelta(hours=3), users=["dan"])]
    run = Run(airflow, QUORUM, escalation=steps)
    vote(run, "ada")
    for user, phrase in [("ada", "You approved"), ("dan", "in 3 hours")]:
        shown = strip_markup(page(run, user, zone="Asia/Tokyo"))
        assert (phrase in shown, "JST" in shown, "UTC" in shown) == (True, True, False)


def test_status_names_only_the_missing_group(airflow):
    groups = [Group(name="finance", users=["ada", "bob", "dan"]), Group(name="legal", users=["cleo"])]
    run = Run(airflow, APPROVAL, assigned_users=None, groups=groups)
    for user in ("ada", "dan"):
        vote(run, user)
        awaited = re.findall(r"(\w+ \(\d of \d approvals?\))\W+Waiting for ([^.]+)", strip_markup(page(run)))
        assert awaited == [("Legal (0 of 1 approval)", "Cleo Example")]
    taken = run.ok("cleo", "POST", f"{run.handoff_path}/approve/ask", approved=True)
    assert taken["progress"].startswith("2 of 2")
    run.advance()
    assert "Approved by Ada Example, Dan Example and Cleo Example" in read_list_rows(run)[0]


def test_later_stage_shows_earlier_approvals(airflow, monkeypatch):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        mail = {"notifiers": [RequestMail(addresses={"bob": "bob@example.org"})], "signed_links": True}
        manager = ApprovalOperator(task_id="manager", subject="Manager?")
        manager >> ApprovalOperator(task_id="cfo", subject="CFO?", assigned_users=["bob"], **mail)
    run.replace_dag(dag)
    vote(run, "ada", task_id="manager", comment="only after the credit note")
    link = run.links("bob")[-1]
    for markup in (page(run, "bob", "cfo"), airflow.call(None, "GET", link).text):
        before_form = strip_markup(markup.partition('name="option"')[0])
        assert all(
            part in before_form
            for part in ("Manager?", "Approved by Ada Example", "only after the credit note")
        )
    with monkeypatch.context() as patch:
        patch.setattr("airflow_handoff._airflow.accounts.load_active_user", lambda *_: None)
        without_account = airflow.call(None, "GET", link).text
    assert ("1 earlier request" in without_account, "credit note" in without_account) == (True, False)
    vote(run, "bob", task_id="cfo")
    assert "Earlier answers" not in page(run, "bob", "manager")


@pytest.mark.parametrize(
    ("arguments", "warns"),
    [
        ({}, True),
        ({"subject": "Pay {{ run_id }}?"}, False),
        ({"subject": "{{ run_id }}", "supersede": True}, True),
    ],
)
def test_newer_run_warning(airflow, arguments, warns):
    run = Run(airflow, APPROVAL, **arguments)
    run.ok("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    run.advance()
    assert ("A newer request" in page(run)) == warns


@pytest.mark.parametrize(("paused", "status"), [(False, 425), (True, 409)])
def test_vote_that_cannot_be_saved_keeps_its_input(airflow, monkeypatch, paused, status):
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)
    run = Run(airflow, QUORUM)
    run.advance()
    dag = f"/api/v2/dags/{run.dag_id}"
    run.ok("admin", "PATCH", dag, is_paused=paused)
    assert run.answer("ada").is_success  # Its task does not start to count it.
    if paused and not HAS_AWAITING_INPUT and is_sqlite():
        # Here a trigger resumes the task, and this deployment runs triggers only for an unpaused Dag.
        run.ok("admin", "PATCH", dag, is_paused=False)
        assert airflow.schedule(run.dag_id)
        run.ok("admin", "PATCH", dag, is_paused=True)
    response = run.answer("bob", quantity=77, channel="page")
    assert (response.status_code, "not saved" in response.text, 'value="77"' in response.text) == (
        status,
        True,
        True,
    )
    monkeypatch.setattr("airflow_handoff.server.slack.interactions.MAX_RETRY_SECONDS", 0)
    in_slack = run.answer("bob", quantity=77, channel="slack").text
    assert ("was not saved" in in_slack, "Quantity: 77" in in_slack) == (True, True), in_slack


def _same(item):
    return item


def test_mapped_stage_shows_its_own_item_after_a_rejection(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        approved = task.approval(task_id="manager")(_same).expand(item=["A", "B"])
        task.approval(task_id="cfo")(_same).expand(item=task(task_id="convert")(_same).expand(item=approved))
    run.replace_dag(dag)
    run.advance()
    for index, comment in enumerate(["about A", "about B"]):
        run.ok(
            "ada",
            "POST",
            f"{run.handoff_path}/approve/manager?map_index={index}",
            approved=bool(index),
            comment=comment,
        )
    run.advance()
    assert re.findall("about [AB]", page(run, "bob", "cfo", index=0)) == ["about B"]


@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        ({"approve_if": True}, "Approved by rule"),
        ({"subject": "{{ 1 / 0 }}", "retries": 0}, "failed before asking"),
        ({"retries": 0}, "timed out without enough votes"),
    ],
)
def test_status_agrees_with_the_outcome(airflow, arguments, status):
    run = Run(airflow, QUORUM, **arguments)
    run.advance()
    run.answer("ada")
    run.advance()
    airflow.clock.shift(2 * TIMEOUT)
    run.advance()
    assert status in re.search(r'class="status \w+">([^<]*)', page(run))[1]


@pytest.mark.parametrize(
    ("default", "status"), [("Approve", "Approved by rule"), ("Hold", "Answered by rule")]
)
def test_page_and_history_agree_on_the_answer_of_a_rule(airflow, default, status):
    question = {"subject": "Pay", "options": ["Approve", "Hold"], "defaults": default}
    run = Payments(airflow, lambda: HITLOperator(task_id="ask", approve_if=True, **question))
    (row,) = read_list_rows(run)
    assert status in page(run)
    assert status in row


def test_an_answer_to_a_standard_operator_is_listed_once(airflow):
    run = Payments(airflow, lambda: standard.ApprovalOperator(task_id="ask", subject="Pay"))
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
    assert airflow.call("ada", "POST", path, json={"options": ["Approve"]}).is_success
    airflow.advance(run.dag_id)
    assert [len(events(page(run, user))) for user in ("ada", "bob", "admin")] == [1, 1, 1]
