"""The records have what Airflow has kept of the standard operators, and say what they lack."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from dev.payments import Payments
from tests.model.audit_downloads import download_csv, download_decisions, read_entries
from tests.model.history_pages import open_request_page, read_list_rows, strip_markup

from airflow_handoff.compat.versions import HAS_ANSWER_HISTORY, HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import ApprovalOperator

pytestmark = pytest.mark.compat


def start(airflow, **arguments):
    return Payments(
        airflow, lambda: standard.ApprovalOperator(task_id="ask", subject="Pay Kim?", **arguments)
    )


def answer_in_handoff(run, option):
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
    assert run.call("ada", "POST", path, options=[option]).is_success


def read_columns(run, *names):
    return [tuple(row[name] for name in names) for row in download_csv(run, "admin")[0]]


def read_record(run):
    url = f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=ask"
    return strip_markup(run.airflow.call("bob", "GET", url).text)


def test_a_rejection_before_a_clear_stays_on_record(airflow):
    run = start(airflow)
    run.answer("ask", "Reject")
    airflow.call("bob", "POST", f"{run.path}/clear", json={"dry_run": False})
    assert len(read_list_rows(run)) == 1  # It has not asked again yet.
    airflow.advance(run.dag_id)
    run.answer("ask", "Approve", user="bob")
    approval, rejection = read_list_rows(run)
    assert "Approved by Bob Example" in approval or "Approved by bob" in approval
    if not HAS_ANSWER_HISTORY:
        assert "Sent, not confirmed Ada Example sent the answer Reject" in rejection
        return
    assert "Rejected by Ada Example" in rejection
    assert "Rejected by Ada Example" in read_record(run)
    assert "Ada Example rejected" in strip_markup(open_request_page(run).text)
    assert read_columns(run, "who", "outcome", "try_number") == [
        ("ada", "rejected", "1"),
        ("bob", "approved", "2"),
    ]
    for query in ({"text": "kim"}, {"text": "kim", "since": ""}, {"order": "subject"}):
        assert len(read_list_rows(run, **query)) == 2, query
    assert [len(read_entries(run, search=word)) for word in ("kim", "absent")] == [2, 0]
    assert ["Rejected" in row for row in read_list_rows(run, approver="ada")] == [True]


def test_tries_may_be_answered_in_either_place(airflow):
    run = start(airflow)
    answer_in_handoff(run, "Reject")
    run.clear("ask")
    run.answer("ask", "Approve", user="bob")
    assert len(read_list_rows(run)) == 2
    run.clear("ask")
    answer_in_handoff(run, "Approve")
    expected = [("ada", "Approve"), ("ada", "Reject"), ("bob", "Approve")]
    assert sorted(read_columns(run, "who", "chosen_options")) == expected
    assert len(read_list_rows(run)) == len(read_entries(run)) == 3


def test_an_answer_without_a_row_is_not_confirmed(airflow):
    run = start(airflow, params={"account": "none"})
    run.answer("ask", "Approve", account="DE89")
    assert airflow.call("admin", "DELETE", run.path).is_success
    assert "Sent, not confirmed" in read_record(run)
    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
    (row,) = read_list_rows(run)
    assert "Sent, not confirmed Ada Example sent the answer Approve" in row
    columns = ("decision", "who", "chosen_options", "counted", "outcome", "values", "summary")
    assert read_columns(run, *columns) == [
        ("unconfirmed", "ada", "Approve", "", "", "{}", "sent, not confirmed")
    ]
    assert download_decisions(run)[1]["Answers sent, not confirmed"] == 1
    assert ("DE89" in str(read_entries(run)), read_list_rows(run, text="DE89")) == (False, [])
    assert [len(read_list_rows(run, approver=name)) for name in ("ada", "bob")] == [1, 0]


@pytest.mark.skipif(not HAS_ANSWER_HISTORY, reason="Airflow 3.1.3 does not log a refused answer")
def test_a_row_confirms_only_the_answer_that_it_has(airflow):
    def build():
        standard.ApprovalOperator.partial(task_id="ask").expand(subject=["Rent", "Power"])

    run = Payments(airflow, build)
    run.answer("ask", "Approve", index=0)
    run.answer("ask", "Reject", index=0, status=409)
    run.answer("ask", "Reject", index=1)
    expected = [("answer", 0, "approved"), ("unconfirmed", 0, None), ("answer", 1, "rejected")]
    assert [(row["decision"], row["map_index"], row["outcome"]) for row in read_entries(run)] == expected
    assert len(read_list_rows(run)) == len(read_columns(run)) == 3


def test_an_answer_on_handoffs_page_is_the_outcome(airflow):
    run = start(airflow)
    answer_in_handoff(run, "Reject")
    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
    (row,) = read_list_rows(run)
    assert "Rejected by Ada Example" in row
    assert read_columns(run, "counted", "outcome") == [("True", "rejected")]


def test_each_try_of_a_retried_task_is_exported(airflow):
    run = start(airflow, retries=1, retry_delay=0)
    body = {"options": ["Reject"]}
    assert airflow.call(
        "ada", "POST", f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask", json=body
    ).is_success
    assert airflow.advance(run.dag_id, kill_after=1)
    run.answer("ask", "Approve", user="bob")
    assert read_columns(run, "who", "chosen_options") == [("ada", "Reject"), ("bob", "Approve")]


@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="Airflow does not keep the deadline")
def test_a_task_that_fails_after_its_deadline_has_timed_out(airflow):
    late, marked = (start(airflow, response_timeout=timedelta(hours=1)) for _ in range(2))
    assert marked.mark("ask", "failed").is_success
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(late.dag_id)
    assert ["its step has failed" in row for row in read_list_rows(marked)] == [True]
    assert (read_columns(marked), download_decisions(marked)[1]["Requests without a decision"]) == ([], 1)
    assert "timed out without an answer" in open_request_page(late).text
    for _ in ("before", "after a clear"):
        assert ["Timed out" in row for row in read_list_rows(late)] == [True]
        assert read_columns(late, "decision", "outcome") == [("timeout", "timed_out")]
        page = airflow.call("admin", "GET", f"/handoff/v1/audit?dag_id={late.dag_id}&full=true").json()
        assert f"Timeouts of {late.dag_id}/ask (1)" in page["incomplete"][0]
        late.clear("ask")


def test_users_are_found_and_exported_by_their_login(airflow):
    airflow.edit_user("dan", username="u1001", first_name="Dana", last_name="Müller")
    run = start(airflow)
    run.answer("ask", "Approve", user="dan")
    assert [len(read_list_rows(run, approver=name)) for name in ("u1001", "Dana", "bob")] == [1, 1, 0]
    assert read_columns(run, "who", "requester") == [("u1001", "rita")]
    other = start(airflow)
    answer_in_handoff(other, "Approve")
    assert read_columns(other, "who", "requester") == [("ada", "rita")]


def test_every_list_says_that_answers_have_bypassed_handoff(airflow, cli, configure):
    def read_history():
        return strip_markup(airflow.call("ada", "GET", f"/handoff/history?dag={run.dag_id}").text)

    configure("guard_airflow_api", "False")
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    assert "may lack" not in read_history()
    run.answer("ask", "Approve")
    task = f"{run.dag_id}/ask (1)"
    assert (
        f"CSV This list and its downloads may lack 1 answer that Handoff has not recorded: {task}"
        in read_history()
    )
    assert (len(read_list_rows(run)), task in download_decisions(run)[1]["Incomplete"]) == (1, True)
    for options in ((), ("--answers-only",)):
        assert task in cli("audit", "--dag-id", run.dag_id, *options).stderr
