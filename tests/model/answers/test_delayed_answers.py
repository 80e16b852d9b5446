"""The approver presses once: pages and Slack send a delayed answer again."""

from __future__ import annotations

import html
import re
from datetime import datetime

import pytest
from tests.model.audit_downloads import download_decisions
from tests.model.delayed_answers import (  # noqa: F401
    MINUTE,
    finish_answer,
    no_call_is_left,
    send_delayed_answer,
    start_counting_run,
    start_pending_run,
)
from tests.model.reviews import Review
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, TIMEOUT

from airflow_handoff._store.answers import can_resume_with_event

pytestmark = pytest.mark.full


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)


def send_again(airflow, user, page, **changed):
    """Press the button that a browser without JavaScript shows."""
    assert (page.status_code, "not saved yet" in page.text) == (425, True), page.text
    action, form = re.search(r'(?s)<form[^>]* action="([^"]*)" data-retry>(.*?)</form>', page.text).groups()
    assert re.search("<p data-manual><button[^>]*>Send again", form)
    fields = {}
    for name, value in re.findall(r'<input type="hidden" name="([^"]*)" value="([^"]*)">', form):
        fields.setdefault(html.unescape(name), []).append(html.unescape(value))
    return airflow.call(user, "POST", html.unescape(action), data=fields | changed)


def messages(airflow):
    found = []
    while not airflow.slack.feedback.empty():
        found.append(airflow.slack.feedback.get()["text"])
    return found


@pytest.mark.parametrize(("channel", "user"), [("page", "bob"), ("link", None)])
def test_a_retried_vote_keeps_its_place_and_input(airflow, channel, user):
    """The retry keeps its place and its input."""
    run = start_counting_run(airflow)
    page = send_again(airflow, user, run.answer("bob", "Reject", 77, channel))
    assert ('value="77"' in page.text, "was not saved" in page.text) == (True, False)
    run.advance()
    assert run.answer("cleo").status_code == 425
    assert send_again(airflow, user, page).status_code in (200, 303)


def test_expired_link_can_retry_only_its_delayed_answer(airflow):
    run = start_counting_run(airflow, response_timeout=10 * MINUTE, on_timeout="reject")
    page = run.answer("bob", channel="link")
    airflow.clock.shift(11 * MINUTE)
    run.advance()
    assert send_again(airflow, None, page, option=["Reject"]).status_code == 410
    assert "Answer saved" in send_again(airflow, None, page).text
    run.advance()
    assert len(run.received) == 1


def test_page_retries_while_airflow_has_applied_the_defaults(airflow):
    if not can_resume_with_event():
        pytest.skip("before Airflow 3.3, the API server cannot resume a task on SQLite")
    run = start_pending_run(airflow, APPROVAL, defaults="Approve", response_timeout=10 * MINUTE)
    assert run.reassign("ada", "dan").status_code == 200
    page = run.act_while_running(lambda: run.answer("bob", "Reject", channel="page"))
    airflow.clock.shift(11 * MINUTE)
    assert airflow.schedule(run.dag_id)
    page = send_again(airflow, "bob", page)
    run.advance()
    assert send_again(airflow, "bob", page).status_code == 303
    run.advance()
    assert run.state("pay") == "skipped"


@pytest.mark.parametrize(("channel", "user", "expected"), [("page", "bob", 409), ("link", None, 410)])
def test_retry_does_not_approve_a_correction(airflow, channel, user, expected):
    run = start_counting_run(airflow, required_approvals=3)
    assert run.answer("cleo", quantity=4).status_code == 425
    page = run.answer("bob", channel=channel)
    run.advance()
    run.answer("cleo", quantity=4)
    run.advance()
    response = send_again(airflow, user, page)
    assert (response.status_code, "data-retry" in response.text, run.voters()) == (expected, False, ["cleo"])


@pytest.mark.parametrize(("channel", "user"), [("page", "bob"), ("link", None)])
@pytest.mark.parametrize("event", ["cleared", "decided"])
def test_retry_that_fails_says_so_and_repeats_the_input(airflow, monkeypatch, channel, user, event):
    monkeypatch.setattr("airflow_handoff.server.services.answers.tickets.RETRY_WINDOW_SECONDS", 0)
    run = start_counting_run(airflow)
    page = run.answer("bob", "Reject", channel=channel)
    run.clear() if event == "cleared" else run.approve("cleo")
    text = send_again(airflow, user, page, comment=["Wrong account"]).text
    assert ("Your answer was not saved." in text, "Wrong account</textarea>" in text) == (True, True), text


def test_timeline_shows_when_a_delayed_vote_was_sent(airflow):
    run = start_counting_run(airflow)
    page = run.answer("bob", channel="page")
    airflow.clock.shift(5 * MINUTE)
    run.advance()
    closed = airflow.call("bob", "GET", send_again(airflow, "bob", page).headers["location"]).text
    ((sent, saved),) = re.findall(r'sent <time datetime="([^"]+)".*? saved <time datetime="([^"]+)"', closed)
    assert 5 * MINUTE < datetime.fromisoformat(saved) - datetime.fromisoformat(sent) < 6 * MINUTE
    row = download_decisions(run, since="")[0][-1]
    assert (row["Approver"], int((row["Time (UTC)"] - row["Sent (UTC)"]) * 24 * 60)) == ("bob", 5)


def test_retry_keeps_the_draft_of_a_table(airflow):
    rows = [{"id": "a", "amount": 1}, {"id": "b", "amount": 2}]
    run = Review(airflow, rows, row_key="id", edit=["amount"], required_approvals=2)
    table = run.open("bob")
    next(one for one in table.controls if one.get("value") == "2")["value"] = "25"
    summary = table.press("Approve")
    airflow.call("ada", "POST", f"{run.api}/answer/review", json={"options": ["Approve"]})
    page = summary.press("Approve")
    assert ("not saved yet" in page.text, "25" in page.text) == (True, True), page.text
    assert "Answer saved" in page.press("Send again").text
    airflow.advance(run.dag_id)
    run.approve("ada")
    assert run.paid == [[rows[0], {"id": "b", "amount": 25}]]


def test_slack_says_once_that_the_answer_is_not_saved_yet_and_then_saves_it(airflow):
    run = start_counting_run(airflow)
    vote = send_delayed_answer(run, "bob", channel="slack")
    assert not vote.resume()
    (interim,) = messages(airflow)
    assert interim.startswith("Your answer is not saved yet. Another answer is being saved first.")
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert finish_answer(vote) == 200
    run.advance()
    assert len(run.received) == 1


def test_slack_does_not_approve_a_correction_that_is_made_while_it_retries(airflow):
    run = start_counting_run(airflow, required_approvals=3)
    correction = send_delayed_answer(run, "cleo", quantity=4, channel="slack")
    messages(airflow)
    vote = send_delayed_answer(run, "bob", channel="slack")
    messages(airflow)
    run.advance()
    assert finish_answer(correction) == 200
    run.advance()
    assert finish_answer(vote) == 409
    assert "was not saved" in vote.result.result().text
    assert run.voters() == ["cleo"]


def test_bulk_answer_sends_only_the_delayed_ones_again_and_reports_all(airflow):
    busy = start_counting_run(airflow, params={})
    ready = Run(airflow, QUORUM, params={})
    ready.advance()
    boxes = [
        re.search('name="request" value="([^"]+)"', page)[1]
        for run in (busy, ready)
        if (page := airflow.call("bob", "GET", f"/handoff/inbox?dag={run.dag_id}").text)
    ]
    mark = re.search('name="mark" value="([^"]+)"', page)[1]
    form = {"mark": mark, "option": "Approve", "comment": 'Both "fine"', "request": boxes}
    first = airflow.call("bob", "POST", "/handoff/inbox", data=form)
    assert ("1 answer is not saved yet" in first.text, "You approved 1 request" in first.text) == (
        True,
        True,
    )
    second = send_again(airflow, "bob", first)
    busy.advance()
    assert busy.answer("cleo").status_code == 425, "the bulk answer has kept its place"
    done = airflow.call("bob", "GET", send_again(airflow, "bob", second).headers["location"]).text
    assert ("You approved 2 requests" in done, "Not saved" in done) == (True, False)
    assert busy.request()["params_input"] == {"comment": 'Both "fine"'}
