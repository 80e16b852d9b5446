"""A page does not tell a user that all is well when it is not."""

from __future__ import annotations

from dev.payments import Payments
from tests.model.history_pages import read_list_rows, strip_markup
from tests.model.reviews import Page, Review, payments

from airflow_handoff.operators.hitl import HITLEntryOperator


def open_page(run, task_id):
    url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id={task_id}"
    return Page(run, "ada", run.airflow.call("ada", "GET", url))


def test_a_sent_form_has_no_choice_and_its_failure_comes_first(airflow):
    run = Payments(airflow, lambda: HITLEntryOperator(task_id="ask", subject="Reply?", params={"text": "Hi"}))
    run.answer("ask", "OK")
    page = open_page(run, "ask")
    assert ("You answered" in page.text, "OK" in page.text) == (True, False)
    (row,) = read_list_rows(run, user="ada")
    record = airflow.call("ada", "GET", f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=ask")
    for text in (row, strip_markup(record.text)):
        assert ("Answered by" in text, "OK" in text) == (True, False)
    assert run.mark("ask", "failed", user="admin").is_success
    page = open_page(run, "ask")
    assert "This has stopped with an error. You answered this." in page.text
    assert "notice good" not in page.response.text


def test_work_that_was_not_cleared_is_not_said_to_be_repeated(airflow):
    run = Review(airflow, {"amount": 5})
    run.approve("ada")
    assert run.clear("review").is_success
    assert "Already done, and kept: Pay." in run.open("ada").text


def test_each_user_is_named_for_her_own_change_of_a_cell(airflow):
    run = payments(airflow, 3, required_approvals=2)
    for user, amount in (("ada", "777"), ("bob", "888")):
        page = run.open(user)
        page.enter("INV-4101, Amount", amount).press("Approve").press("Approve")
    text = run.open("ada").text
    assert "Your answer is needed again. Bob Example made a correction after your answer." in text
    assert "777.00 → 888.00" in text.partition("Before you decide")[2].partition("Search")[0]


def test_a_user_who_is_asked_again_reads_the_current_value(airflow):
    run = Review(airflow, {"total": 100}, edit=True, required_approvals=3)
    for user, total in (("ada", 200), ("bob", 300), ("cleo", 400)):
        run.approve(user, total=total)
    text = run.open("ada").text
    assert "Bob Example and Cleo Example changed your 200 to 400 (Total)." in text
    assert text.index("100 → 200") < text.index("200 → 300") < text.index("300 → 400")
    run.approve("bob", total=200)
    assert "changed your" not in run.open("ada").text
