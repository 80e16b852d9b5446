"""What lists, bulk answers and the CLI say about a request, where only its page used to."""

from __future__ import annotations

import html
import re
from decimal import Decimal

import pytest
from airflow.sdk import task, task_group
from dev.payments import Payments, add_step, invoices
from tests.model.release import build_page_url
from tests.model.reviews import Review

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator, HITLOperator

ROWS = [
    {"region": "EU", "number": 1, "amount": Decimal("110000.00"), "currency": "EUR"},
    {"region": "US", "number": 1, "amount": Decimal("880.00"), "currency": "EUR"},
]


def approve_all(run, user="ada"):
    """Select every request of the Dag in the inbox, and return the summary."""
    page = run.airflow.call(user, "GET", f"/handoff/inbox?dag={run.dag_id}").text
    form = {
        "mark": re.search('name="mark" value="([^"]+)"', page)[1],
        "request": re.findall('name="request" value="([^"]+)"', page),
        "option": "Approve",
    }
    response = run.airflow.call(user, "POST", "/handoff/inbox", data=form, follow_redirects=True)
    run.airflow.advance(run.dag_id)
    return html.unescape(response.text)


def test_bulk_answer_leaves_out_requests_whose_page_shows_more(airflow):
    def build():
        choice = HITLOperator(task_id="choose", subject="Where?", options=["EU", "US"])
        form = HITLEntryOperator(task_id="form", subject="Settings", params={"drop_tables": False})
        choice >> ApprovalOperator(task_id="plain", subject="Continue?")
        form >> ApprovalOperator(task_id="cleanup", subject="Run the cleanup?")
        tests = task(task_id="tests")(lambda: 1 / 0)()
        [tests, ApprovalOperator(task_id="release", subject="Deploy?")] >> add_step("deploy")

    run = Payments(airflow, build)
    run.answer("choose", "EU")
    run.answer("form", "OK", drop_tables=True)
    summary = approve_all(run)
    assert ") depends on values that were entered earlier" in summary
    assert ") has later steps that cannot happen" in summary
    assert [run.state(name) for name in ("plain", "cleanup", "release")] == ["success", "pending", "pending"]
    run.answer("cleanup", "Approve")


def test_bulk_answer_leaves_out_a_request_that_another_user_has_rejected(airflow):
    users = ["ada", "bob", "cleo"]
    run = Review(airflow, "Ship it", required_approvals=2, required_rejections=2, assigned_users=users)
    assert run.send("bob", "Reject").status_code == 200
    assert "has a rejection" in approve_all(run, "ada")
    detail = run.airflow.call("ada", "GET", f"{run.api}/requests/review").json()
    assert detail["description"]["text"] == "Waiting for ada and cleo, 0 of 2 approvals. bob rejected."
    page = run.airflow.call("bob", "GET", run.url).text
    assert "You rejected this." in page
    assert "Change your answer" in page


def test_user_who_was_turned_away_is_asked_once_and_stops_only_the_bulk_answers_of_others(airflow):
    users = ["ada", "bob", "cleo", "dan"]
    run = Review(airflow, "Ship it", required_approvals=3, assigned_users=users, notifiers=RequestMail())
    run.call("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=True)
    run.approve("bob")
    assert run.send("cleo", "Reject").status_code == 409
    sent_count = len(airflow.emails)
    run.call("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=False)
    assert "has a user who tried to answer" in approve_all(run, "ada")
    run.approve("ada")
    (email,) = airflow.emails[sent_count:]
    assert (email["To"], email["Subject"].split("]")[0]) == ("cleo@example.org", "[Answer again")
    assert [vote["by"] for vote in run.request()["votes"]] == ["bob", "ada"]
    assert "You approved 1 request" in approve_all(run, "cleo")
    assert run.paid == ["Ship it"]


def test_failed_item_is_named_as_the_reason_for_blocked_work(airflow):
    @task
    def check(item):
        assert item != "B"

    @task_group
    def handle(item):
        return check(item) >> ApprovalOperator(task_id="ask", subject="Pay?")

    def build():
        handle.expand(item=invoices()) >> add_step("report")

    run = Payments(airflow, build)
    page = html.unescape(airflow.call("ada", "GET", build_page_url(run, "handle.ask", 0)).text)
    assert "the task “report” will not run, because the task “handle.check[1]” failed" in page


@pytest.mark.full
def test_message_that_withholds_the_rows_has_no_sums(airflow, cli):
    arguments = {"row_key": ["region", "number"], "assigned_users": "ada", "notifiers": RequestMail()}
    run = Review(airflow, ROWS, body="The payments of January", **arguments)
    assert "110,880" not in airflow.emails[-1].get_body(("plain",)).get_content()
    assert (
        "110.880,00 EUR"
        in airflow.call(
            "ada", "GET", f"/handoff/inbox?dag={run.dag_id}", headers={"accept-language": "de"}
        ).text
    )
    assert run.request()["table"]["key"] == ["region", "number"]
    assert f"handoff download {run.dag_id}/R/review" in cli("show", f"{run.dag_id}/R/review").output


@pytest.mark.full
def test_list_has_no_sums_while_a_correction_is_counted_and_reads_no_files(airflow, monkeypatch):
    run = Review(airflow, ROWS, row_key="region", edit=["amount"], required_approvals=2)
    answer = {"options": ["Approve"], "data": {"row_changes": {"US": {"amount": "80.00"}}}}
    assert airflow.call("ada", "POST", f"{run.api}/answer/review", json=answer).status_code == 200

    def read_sums():
        with monkeypatch.context() as patch:
            patch.setattr("airflow_handoff.server.services.request_files.read_file", None)
            page = airflow.call("bob", "GET", f"/handoff/inbox?dag={run.dag_id}").text
        return re.findall(r"Amount: [^<]*", page)

    assert read_sums() == []
    airflow.advance(run.dag_id)
    assert read_sums() == ["Amount: 110,080.00 EUR"]
