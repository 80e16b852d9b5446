"""Each answer stands with its question and its real effect, for an auditor."""

from __future__ import annotations

import base64
import csv
import html
import io
import re
import zlib
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest
from dev.payments import pay
from tests.model.exports import effects, export_sheets
from tests.model.history_pages import read_list_rows
from tests.model.retried_requests import RETRY, Asking, build_retried_operator
from tests.model.reviews import Page, Review

from airflow_handoff.decorators import Question, ask, task
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator


def build_retried_call():
    @task.asking(**RETRY)
    def review(ti=None):
        ask("Pay?", body=f"Account {['', 'Alpha', 'Omega'][ti.try_number]}", options=["Approve", "Reject"])

    review()


def build_conversation():
    @task.asking(**RETRY)
    def review():
        for name in ("Alpha", "Omega"):
            ask("Pay?", body=f"Account {name}", options=["Approve", "Reject"])

    review()


def build_rounds():
    @task.approval(subject="Pay?", revise=lambda context, comment: Question(result="Account Omega"))
    def review():
        return "Account Alpha"

    pay(review())


def list_earlier_questions(page):
    return re.findall(r'earlier-question">(.*?)</details>', page.response.text, re.DOTALL)


@pytest.mark.parametrize(
    ("build", "outcome"),
    [
        (build_retried_operator, "rejected"),
        pytest.param(build_retried_call, "answered", marks=pytest.mark.full),
    ],
)
def test_an_answer_that_a_retry_has_replaced_is_not_counted(airflow, build, outcome):
    run = Asking(airflow, build)
    run.approve_and_lose_worker("ada")
    assert run.read_effects() == [("ada", False, "pending")]
    assert run.send("bob", "Reject").is_success
    assert run.read_effects() == [("ada", False, outcome), ("bob", True, outcome)]
    assert effects(export_sheets(run)) == [("ada", "no", outcome), ("bob", "yes", outcome)]


def fail_after_the_outcome(run):
    """Approve, and let the worker report an error that comes after the outcome."""
    with mock.patch.object(HITLOperator, "post_execute", side_effect=OSError("No space left")):
        run.approve("ada")


@pytest.mark.compat
@pytest.mark.parametrize("fail", [fail_after_the_outcome, lambda run: run.approve_and_lose_worker("ada")])
def test_a_task_that_fails_after_its_approval_releases_nothing(airflow, fail):
    run = Asking(airflow, lambda: pay(task.approval(task_id="review")(lambda: [{"id": 1}])()))
    fail(run)
    assert (run.state("review"), run.read_effects()) == ("failed", [("ada", False, "cancelled")])
    assert run.call("rita", "DELETE", run.path).is_success
    assert run.read_effects() == [("ada", False, "cancelled")]
    assert "Released rows" not in export_sheets(run)


@pytest.mark.compat
def test_a_failure_in_a_later_run_with_the_same_id_hides_no_release(airflow):
    run = Asking(airflow, lambda: pay(task.approval(task_id="review")(lambda: [{"id": 1}])()))
    run.approve("ada")
    assert run.call("rita", "DELETE", run.path).is_success
    airflow.call("rita", "POST", run.path.removesuffix("/R"), json={"dag_run_id": "R", "logical_date": None})
    (ti,) = airflow.schedule(run.dag_id)
    assert airflow.execute(ti, 1)
    assert (run.state("review"), run.read_effects()) == ("failed", [("ada", True, "approved")])


@pytest.mark.parametrize(
    "output",
    ["table", pytest.param("csv", marks=pytest.mark.full), pytest.param("json", marks=pytest.mark.full)],
)
def test_the_audit_command_lists_decisions_that_nobody_answered(airflow, cli, output):
    def build():
        ApprovalOperator(task_id="review", subject="Pay?")
        ApprovalOperator(task_id="marked", subject="Pay?")
        ApprovalOperator(
            task_id="overdue", subject="Pay?", defaults="Approve", response_timeout=timedelta(hours=1)
        )

    def list_tasks(*options):
        text = cli("audit", "--dag-id", run.dag_id, "--format", output, *options).stdout
        return [task_id for task_id in ("review", "marked", "overdue") if task_id in text]

    run = Asking(airflow, build)
    run.approve("ada")
    assert run.mark("marked", user="admin").is_success
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert list_tasks() == ["review", "marked", "overdue"]
    assert list_tasks("--answers-only") == ["review"]


def test_an_answer_that_a_retry_has_replayed_still_counts(airflow):
    run = Asking(airflow, build_conversation)
    run.approve_and_lose_worker("ada")
    assert run.read_effects() == [("ada", True, "answered")]
    assert "counted in attempt 2" in run.open("admin").text
    run.approve("bob")
    assert run.read_effects() == [("ada", True, "answered"), ("bob", True, "answered")]


@pytest.mark.parametrize(
    "build",
    [
        build_conversation,
        pytest.param(build_rounds, marks=pytest.mark.full),
        pytest.param(build_retried_operator, marks=pytest.mark.full),
    ],
)
def test_each_answer_stands_with_its_question(airflow, build):
    run = Asking(airflow, build)
    if build is build_retried_operator:
        run.approve_and_lose_worker("ada")
    else:
        assert run.send("ada", "Reject").is_success
    pages = [run.open("admin")]
    run.approve("bob")
    pages.append(run.open("admin"))
    assert len(read_list_rows(run, text="alpha")) == 1
    run.call("rita", "DELETE", run.path)
    pages.append(run.open("admin"))
    assert [len(read_list_rows(run, text=word)) for word in ("alpha", "omega", "gamma")] == [1, 1, 0]
    for page in pages:
        (question,) = list_earlier_questions(page)
        assert ("Account Alpha" in question, "Account Omega" in page.text) == (True, True)


def test_a_conversation_keeps_each_question_in_the_history(airflow):
    def build():
        @task.asking(response_timeout=timedelta(hours=1))
        def review():
            ask("By default?", options=["Yes", "No"], defaults="Yes")
            ask("By a user?", options=["Approve", "Reject"])
            ask("By nobody?", options=["Approve", "Reject"])

        review()

    run = Asking(airflow, build)
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    run.approve("ada")
    assert run.mark("review", user="admin").is_success
    for _ in ("before", "after deleting the run"):
        page = run.open("admin")
        first, second = list_earlier_questions(page)
        assert ("By default?" in first, "By a user?" in second) == (True, True)
        assert "The timeout default chose Yes" in page.text
        history = airflow.call("admin", "GET", f"/handoff/history?dag={run.dag_id}").text
        assert "Answers: Ada Example approved" in history
        run.call("rita", "DELETE", run.path)


def test_a_single_question_is_not_repeated(airflow):
    run = Review(airflow, {"amount": 1}, edit=True, required_approvals=2, **RETRY)
    run.approve("ada", amount=2)
    run.retry("bob")
    assert (run.state("review"), list_earlier_questions(run.open("admin"))) == ("success", [])


def test_an_earlier_question_does_not_reveal_what_another_user_entered(airflow):
    def build():
        @task.asking
        def review():
            ask("Salary?", form={"amount": "unknown"})
            ask("Sure?", options=["Approve"])

        review()

    run = Asking(airflow, build)
    assert run.send("ada", "OK", amount="ninety").is_success
    run.approve("ada")
    for url in (run.url, run.url.replace("answer", "record")):
        texts = [run.open(user, url).text for user in ("admin", "bob")]
        assert [("In answer to: Salary?" in text, "ninety" in text) for text in texts] == [
            (True, True),
            (True, False),
        ]


def test_a_delegate_is_not_taken_for_her_delegator(airflow):
    until = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    assert airflow.call(
        "ada", "POST", "/handoff/v1/delegations", json={"to": "bob", "until": until}
    ).is_success
    own, delegated = (
        Review(airflow, "Chairs", assigned_users=["ada", "cleo"], required_approvals=2) for _ in range(2)
    )
    own.approve("ada")
    assert "You approved" not in own.open("bob").text
    assert "you approved" not in own.send("bob").text.lower()
    delegated.approve("bob")
    assert "You approved for Ada Example." in delegated.open("bob").text


def test_the_history_serves_an_auditor(airflow):
    run = Review(airflow, "Chairs")
    assert run.call(
        "ada", "POST", f"{run.api}/answer/review", options=["Reject"], comment="=Too dear"
    ).is_success
    history = run.open("admin", f"/handoff/history?dag={run.dag_id}&text=chairs")
    assert re.search(r'<td class="age"><time[^>]*>[^<]*\d{4}', history.response.text)
    page = run.open(
        "admin", html.unescape(re.search(r'href="([^"]*/answer\?[^"]*)"', history.response.text)[1])
    )
    assert "text=chairs" in re.search('href="([^"]*)">Back to history', page.response.text)[1]
    download = airflow.call(
        "admin", "GET", history.can_press("Export as CSV")["formaction"], params={"dag": run.dag_id}
    )
    (row,) = csv.DictReader(io.StringIO(download.content.decode("utf-8-sig")))
    assert (row["who"], row["comment"], row["outcome"]) == ("ada", "'=Too dear", "rejected")
    assert dict(export_sheets(run, "bob")["About"]).get("Requests without a decision", 0) == 0
    empty = run.open("admin", f"/handoff/history?dag={run.dag_id}&text=cheap&approver=Ada").text
    assert all(text in empty for text in ("every comment", "deactivated approver"))
    assert airflow.call("admin", "GET", run.api).json()["comment"] == "=Too dear"


@pytest.mark.parametrize("path", ["answer", "inbox"])
def test_no_url_has_a_subject(airflow, path):
    run = Review(airflow, "Kim", subject="Dismiss Kim Larsen?", attachments={"a.txt": "a"})
    page = run.open("ada", run.url if path == "answer" else f"/handoff/inbox?dag={run.dag_id}")
    form = {one["name"]: one.get("value", "") for one in page.controls if "name" in one} | {
        "option": "Approve"
    }
    location = airflow.call(
        "ada", "POST", page.forms["answer" if path == "answer" else "bulk"], data=form
    ).headers["location"]
    contents = []
    for part in re.findall(r"[\w-]{20,}", location):
        with suppress(ValueError, zlib.error):
            contents.append(base64.urlsafe_b64decode(part + "=="))
            contents.append(zlib.decompress(contents[-1]))
    assert b"Larsen" not in b"".join(contents)
    assert (
        "Dismiss Kim Larsen?"
        in Page(run, "ada", airflow.call("ada", "GET", location)).text.partition("Timeline")[0]
    )
    assert not re.search(r"Answer saved|You approved \d", run.open("bob", location).text)
