"""A text is as easy to review as a table."""

from __future__ import annotations

import json
import re
import shlex

import pytest
from airflow.sdk import task
from dev.payments import Payments
from dev.samples.texts import LETTER, write_report
from tests.model.reviews import Review
from tests.model.text_reviews import TWO_APPROVERS, read_airflow_tab

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator

CORRECTED = LETTER.replace("20 EUR", "200 EUR")
MARK = "refund <del>20</del><ins>200</ins> EUR"


def read_unfolded_html(page):
    return re.sub(r"<details.*?</details>|data-draft='.*?'", "", page.response.text, flags=re.DOTALL)


def test_one_changed_digit_is_marked_on_every_page(airflow):
    markup = "<script>alert(1)</script>"
    run = Review(airflow, LETTER, edit=True, **TWO_APPROVERS)
    assert "Value" not in run.open("ada", "/handoff/inbox").text
    summary = run.open("ada").enter("field-0", CORRECTED + markup).press("Approve")
    summary.press("Approve")
    pending = run.open("bob")
    assert "corrected Value" in read_airflow_tab(run)
    pending.press("Approve")
    finished = run.open("bob")
    record = run.open("admin", run.url.replace("answer", "record"))

    for page in (summary, pending, finished, record):
        assert MARK in read_unfolded_html(page)
        assert read_unfolded_html(page).count("cracked shade") == 1
        assert markup in page.text
        assert markup not in page.response.text
        assert "U+" not in page.text
    assert "corrected Value" in read_airflow_tab(run)
    assert run.paid == [CORRECTED + markup]
    assert run.xcom("diff") == {"value": {"before": LETTER, "after": CORRECTED + markup}}


def test_the_cli_shortens_the_text_of_an_earlier_request(airflow, cli):
    report = f"{write_report(2000, seed=1)} That is all."

    def add_tasks():
        @task.approval(edit=True, subject="Publish the report?")
        def review() -> str:
            return report

        review() >> ApprovalOperator(task_id="announce", subject="Announce it?")

    run = Payments(airflow, add_tasks)
    run.answer("review", "Approve")
    output = cli("show", f"{run.dag_id}/R/announce").output
    line, advice = re.search(r"earlier:  (.*)\n +(.*)", output).groups()
    assert line.startswith("Publish the report? Approved by ")
    assert len(line) < 400
    assert "That is all." in cli(*shlex.split(advice.partition("run: handoff ")[2])).output
    request = json.loads(cli("show", f"{run.dag_id}/R/announce", "--json").output)
    assert request["earlier"][0]["answer"].endswith("That is all.")


@pytest.mark.parametrize(
    "body", ["Check it.\n\n### Result\n\nIs <it> right?", pytest.param(None, marks=pytest.mark.full)]
)
def test_airflows_tab_has_the_value_that_the_last_approver_released(airflow, body):
    question = Question(result={"amount": 512.5}, before={"amount": 100.5})
    run = Review(airflow, question, edit=True, body=body)
    run.approve("ada", amount=312.5)
    tab = read_airflow_tab(run)
    assert all(text in tab for text in ("corrected Amount", "| 100.5 | 312.5 |", body or ""))
    assert "512.5" not in tab
    assert "Amount 100.5 312.5" in run.open("ada").text


def test_a_table_marks_the_cells_of_its_page(airflow):
    rows = [{"id": f"T-{number}", "reply": CORRECTED} for number in range(120)]
    before = [{**row, "reply": LETTER} for row in rows]
    run = Review(airflow, Question(result=rows, before=before), row_key="id")
    assert run.open("ada").response.text.count(MARK) == 100


@pytest.mark.full
def test_a_text_is_compared_with_before(airflow):
    run = Review(airflow, Question(result=CORRECTED, before=LETTER))
    assert MARK in read_unfolded_html(run.open("ada"))


@pytest.mark.full
def test_the_log_says_that_markdown_needs_a_text_result(airflow, capfd):
    run = Review(airflow, {"title": "Weekly", "text": "## Sales"}, markdown=True)
    assert "## Sales" in run.open("ada").text
    assert "applies only to a text result" in "".join(capfd.readouterr())


@pytest.mark.full
def test_a_correction_that_a_mask_hides_says_changed(airflow):
    run = Review(airflow, {"secret_note": LETTER}, edit=["secret_note"])
    run.approve("ada", secret_note=CORRECTED)
    for url in (run.url, run.url.replace("answer", "record")):
        text = run.open("admin", url).text
        assert "*** (changed)" in text
        assert "EUR" not in text


@pytest.mark.full
def test_each_long_alternative_has_its_own_input(airflow):
    first, second = LETTER.split("\n\n")[1:3]
    run = Review(airflow, {"alternatives": [first, second]}, edit=True)
    page = run.open("ada")
    page.enter("field-0-1", "Sorry.")
    page.press("Approve").press("Approve")
    assert run.paid == [{"alternatives": [first, "Sorry."]}]


@pytest.mark.parametrize("name", ["field-0", "field-0-7", "field-9"])
def test_an_edit_in_an_input_of_another_release_is_not_ignored(airflow, name):
    first, second = LETTER.split("\n\n")[1:3]
    run = Review(airflow, {"alternatives": [first, second]}, edit=True)
    page = run.open("ada")
    page.control("field-0-0").update(name=name, value="Sorry.")
    page = page.press("Approve")
    assert "Your answer was not saved" in page.text
    assert "without your edits" in page.text
    assert not run.paid
    page.enter("field-0-0", "Sorry.")
    page.press("Approve").press("Approve")
    assert run.paid == [{"alternatives": ["Sorry.", second]}]


def test_a_draft_with_an_input_of_another_release_is_given_back(airflow):
    first, second = LETTER.split("\n\n")[1:3]
    run = Review(airflow, {"alternatives": [first, second]}, edit=True)
    saved = run.open("ada").enter("field-0-0", "We apologize.").press("Approve").saved
    saved["fields"]["field-0"] = ["We regret it."]
    text = run.open("ada").restore(saved).text
    assert "were not restored" in text
    assert "We apologize." in text
    assert "We regret it." in text
