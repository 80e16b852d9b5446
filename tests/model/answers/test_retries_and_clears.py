"""A retry continues its request, and after a clear, the new request says how the earlier one was decided."""

from __future__ import annotations

import html
import json
import re
from datetime import UTC, datetime, timedelta

import pytest
from airflow.models import Log
from airflow.providers.standard.operators.hitl import ApprovalOperator as StandardApprovalOperator
from airflow.sdk import Param, task, task_group
from airflow.utils.session import create_session
from dev.payments import Payments, pay, review
from sqlalchemy import select
from tests.model.history_pages import open_request_page, read_list_rows, strip_markup
from tests.model.reviews import Review, link
from tests.model.run import Forms

from airflow_handoff.decorators import Question, ask
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator, HITLOperator

RETRY = {"retries": 1, "retry_delay": timedelta(0)}
QUORUM = {"assigned_users": ["ada", "bob", "cleo"], "required_approvals": 2}
ROWS = [{"number": "N-1", "amount": 7311}, {"number": "N-2", "amount": 5}, {"number": "N-3", "amount": None}]
TABLE = {"row_key": "number", "edit": ["amount"], "allow_exclude": True}
CORRECTIONS = {"row_changes": {"N-1": {"amount": 9}}, "excluded_rows": {"N-2": "Paid in December"}}


def answer_and_lose_worker(run, option, task_id="ask", **values):
    path = f"{run.path}/taskInstances/{task_id}/-1/hitlDetails"
    body = {"chosen_options": [option], "params_input": values}
    assert run.airflow.call("ada", "PATCH", path, json=body).is_success
    assert run.airflow.advance(run.dag_id, kill_after=1)


def approve_in_bulk(run):
    page = run.airflow.call("bob", "GET", f"/handoff/inbox?dag={run.dag_id}").text
    action, values = Forms(page).forms[-1]
    selection = [html.unescape(value) for value in re.findall(r'name="request" value="([^"]+)"', page)]
    data = values | {"request": selection, "option": "Approve"}
    assert run.airflow.call("bob", "POST", action, data=data).status_code == 303
    run.airflow.advance(run.dag_id)


def read_detail(run, task_id="ask", **query):
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/requests/{task_id}"
    return run.airflow.call("ada", "GET", path, params=query).json()


def read_page(run):
    return strip_markup(open_request_page(run, "bob").text)


@pytest.mark.compat
def test_cleared_payment_says_that_it_was_approved_and_paid(airflow, cli):
    run = Review(airflow, ROWS, assigned_users=["bob", "cleo"], signed_links=True, **TABLE)
    first = read_detail(run, "review")
    run.approve("cleo", **CORRECTIONS)
    path = f"{run.path}/taskInstances/review/-1/hitlDetails"
    body = airflow.call("ada", "GET", path, headers={"sec-fetch-site": "same-origin"}).json()["body"]
    shown = cli("show", f"{run.dag_id}/R/review").output
    assert ["N-3" in text.replace("\\", "") for text in (first["body"], body, shown)] == [True, False, False]

    run.clear("review", include_downstream=True)
    page = run.open("bob").text
    assert re.search(
        r"Cleo Example approved it on \w+ \d+, \d{4}, with 2 changes .* may be repeated: Pay", page
    )
    assert "Cleo Example approved" in page.partition("Timeline")[2]
    assert "Paid in December" not in page
    notice = re.search('"asked-again">(.*?)</p>', run.open(None, link(run, "bob")).response.text)[1]
    assert "The earlier request was approved on" in notice
    assert ("Cleo" in notice, "change" in notice, "Pay" in notice) == (False, False, False)
    second = read_detail(run, "review")
    assert (second["body"], second["handoff"]["digest"]) == (first["body"], first["handoff"]["digest"])


def test_next_approver_sees_an_answer_that_a_retry_recovered(airflow):
    def build():
        params = {"iban": Param(type="string")}
        entry = HITLEntryOperator(task_id="enter", subject="Which account?", params=params, **RETRY)
        entry >> ApprovalOperator(task_id="ask", subject="Pay?")

    run = Payments(airflow, build)
    answer_and_lose_worker(run, "OK", "enter", iban="DE02120300000000202051")
    assert read_detail(run, "enter")["subject"] == "Which account?"
    assert "DE02120300000000202051" in read_page(run)
    approve_in_bulk(run)
    assert run.state("ask") == "pending"


def test_lost_rejection_is_shown_and_stops_a_bulk_answer(airflow):
    def build():
        timeout = {"response_timeout": timedelta(hours=2), "on_timeout": "auto_approve"}
        ApprovalOperator(task_id="ask", subject="Pay?", body="Try {{ ti.try_number }}", **timeout, **RETRY)

    run = Payments(airflow, build)
    assert "approved automatically" in read_page(run)
    answer_and_lose_worker(run, "Reject")
    assert "Ada Example rejected" in read_list_rows(run, "inbox", "bob")[0]
    assert "by then, the request expires" in read_page(run)
    approve_in_bulk(run)
    assert run.state("ask") == "pending"


@pytest.mark.parametrize(
    ("option", "state"), [("Reject", "pending"), pytest.param("Approve", "success", marks=pytest.mark.full)]
)
def test_only_an_earlier_objection_stops_a_bulk_answer_after_a_clear(airflow, option, state):
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    run.answer("ask", option)
    run.clear("ask")
    approve_in_bulk(run)
    assert run.state("ask") == state


@pytest.mark.full
@pytest.mark.compat
def test_request_is_not_closed_while_its_task_awaits_a_retry(airflow):
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?", retries=1, **QUORUM))
    answer_and_lose_worker(run, "Approve")
    assert (run.state("ask"), read_list_rows(run)) == ("up_for_retry", [])
    assert "was interrupted, and will continue" in read_page(run)


@pytest.mark.full
@pytest.mark.compat
@pytest.mark.parametrize("lists_attempts", [True, False], ids=["0.8", "0.2"])
def test_retry_of_an_earlier_release_has_one_row(airflow, monkeypatch, lists_attempts):
    monkeypatch.setattr("airflow_handoff._store.attempts.copy_latest_row", lambda record: None)
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Rent?", **QUORUM, **RETRY))
    run.answer("ask", "Approve", user="bob")
    answer_and_lose_worker(run, "Approve")
    if not lists_attempts:
        with create_session() as session:
            for entry in session.scalars(select(Log).filter_by(dag_id=run.dag_id, owner="handoff")):
                entry.extra = json.dumps(json.loads(entry.extra) | {"attempts": []})
    (row,) = read_list_rows(run, text="rent")
    assert "Approved by Bob Example and Ada Example" in row


@pytest.mark.full
def test_form_values_cannot_hide_an_earlier_request(airflow):
    params = {"attempts": Param([], type="array")}
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?", params=params))
    first_id = str(airflow.task_instance(run.dag_id, "ask").id)
    run.answer("ask", "Reject", attempts=[])
    run.clear("ask")
    run.answer("ask", "Approve", attempts=[first_id])
    assert len(read_list_rows(run)) == 2


@pytest.mark.full
@pytest.mark.compat
@pytest.mark.parametrize("after", ["ABC", "BAC", "NMAB"])
def test_each_item_of_a_cleared_run_names_its_own_decision(airflow, after):
    items = ["A", "B", "C"]
    list_items = task(task_id="list_items")(lambda: items)
    run = Payments(airflow, lambda: pay.expand(value=review.expand(invoice=list_items())))
    run.answer("review", "Approve", index=0)
    run.answer("review", "Reject", index=1)
    items[:] = after
    assert run.call("rita", "POST", f"{run.path}/clear", dry_run=False).is_success
    notices = [
        read_detail(run, "review", map_index=index)["description"]["asked_again"]
        for index in map(after.index, "AB")
    ]
    assert [notice and notice.split()[3] for notice in notices] == ["approved", "rejected"]


@pytest.mark.full
def test_each_call_of_a_cleared_function_names_its_own_decision(airflow):
    def converse():
        return [ask(subject, options=["Yes", "No"]).choice for subject in ("Read?", "Delete?")]

    run = Payments(airflow, lambda: task.asking(task_id="ask")(converse)())
    run.answer("ask", "Yes")
    run.answer("ask", "No", user="cleo")
    run.clear("ask")
    assert "Ada Example answered it with “Yes”" in read_page(run)
    run.answer("ask", "Yes")
    run.clear("ask")
    assert "Answered by" not in read_list_rows(run)[0]
    run.answer("ask", "Yes")
    assert "Cleo Example answered it with “No”" in read_page(run)


@pytest.mark.full
@pytest.mark.parametrize("do_xcom_push", [True, False])
def test_record_names_the_default_that_a_timeout_chose(airflow, do_xcom_push):
    arguments = {"options": ["Oslo", "Lima"], "defaults": "Lima", "response_timeout": timedelta(hours=1)}
    run = Payments(
        airflow, lambda: HITLOperator(task_id="ask", subject="Where?", do_xcom_push=do_xcom_push, **arguments)
    )
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert run.call("rita", "DELETE", run.path).is_success
    assert "on timeout: Lima" in read_list_rows(run)[0]
    assert "on timeout: Lima" in read_page(run)


@pytest.mark.full
def test_cli_shows_the_timeout_of_the_run_if_that_comes_first(airflow, cli):
    def build():
        timeout = {"response_timeout": timedelta(days=1), "on_timeout": "auto_approve"}
        ApprovalOperator(task_id="ask", subject="Pay?", **timeout).dag.dagrun_timeout = timedelta(minutes=3)

    run = Payments(airflow, build)
    assert re.search(r"in \d min", cli("pending", "--dag-id", run.dag_id).output)
    assert "the whole process fails" in cli("show", f"{run.dag_id}/R/ask").output
    expires_at = datetime.fromisoformat(read_detail(run)["handoff"]["expires_at"].replace("Z", "+00:00"))
    assert expires_at > datetime.now(UTC) + timedelta(hours=23)


@pytest.mark.full
def test_first_draft_of_a_revised_request_needs_review_after_a_clear(airflow):
    arguments = {"revise": lambda context, comment: Question(subject="Pay less?"), "max_rounds": 2}
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?", **arguments))
    run.answer("ask", "Reject", comment="Too much")
    run.answer("ask", "Approve")
    run.clear("ask")
    approve_in_bulk(run)
    assert run.state("ask") == "pending"


@pytest.mark.skipif(not hasattr(task_group(lambda: None), "loop"), reason="requires Airflow 3.4")
def test_each_iteration_of_a_cleared_loop_names_its_own_decision(airflow):
    def body():
        HITLOperator(task_id="ask", subject="Good?", options=["Yes", "No"])

    run = Payments(airflow, lambda: task_group(body).loop(max_iterations=2))

    def answer_iterations():
        for option in ("No", "Yes"):
            yield read_detail(run, "body.ask")["description"]["asked_again"]
            path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/body.ask"
            assert run.call("ada", "POST", path, options=[option]).is_success

    assert list(answer_iterations()) == [None, None]
    assert run.call("rita", "POST", f"{run.path}/clear", dry_run=False).is_success
    assert re.findall(r"“(\w+)”", str(list(answer_iterations()))) == ["No", "Yes"]


@pytest.mark.full
def test_rejection_that_a_standard_operator_has_lost_is_shown(airflow):
    run = Payments(airflow, lambda: StandardApprovalOperator(task_id="ask", subject="Pay?", **RETRY))
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
    assert airflow.call("ada", "POST", path, json={"options": ["Reject"]}).is_success
    assert airflow.advance(run.dag_id, kill_after=1)
    assert "Ada Example rejected" in read_list_rows(run, "inbox", "bob")[0]
