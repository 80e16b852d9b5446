"""The approver presses once: pages and Slack send a delayed answer again."""

from __future__ import annotations

import html
import re

import pytest
from tests.model.run import Run
from tests.model.scenarios import QUORUM, TIMEOUT
from tests.model.test_answer_order import MINUTE, counting, delayed, no_call_is_left, status  # noqa: F401


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr("airflow_handoff.server.services.answer.AnswerService.max_wait", 0)


def send_again(airflow, user, page):
    """Press the button that a browser without JavaScript shows."""
    assert (page.status_code, "not saved yet" in page.text) == (425, True), page.text
    action, form = re.search(r'(?s)<form[^>]* action="([^"]*)" data-retry>(.*?)</form>', page.text).groups()
    assert re.search("<p data-manual><button[^>]*>Send again", form)
    fields = {}
    for name, value in re.findall(r'<input type="hidden" name="([^"]*)" value="([^"]*)">', form):
        fields.setdefault(html.unescape(name), []).append(html.unescape(value))
    return airflow.call(user, "POST", html.unescape(action), data=fields)


def messages(airflow):
    found = []
    while not airflow.slack.feedback.empty():
        found.append(airflow.slack.feedback.get()["text"])
    return found


def test_slack_says_once_that_the_answer_is_not_saved_yet_and_then_saves_it(airflow):
    run = counting(airflow)
    vote = delayed(run, "bob", channel="slack")
    assert not vote.resume()
    (interim,) = messages(airflow)
    assert interim.startswith("Your answer is not saved yet. Another vote is being counted.")
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert status(vote) == 200
    run.advance()
    assert len(run.received) == 1


def test_slack_does_not_approve_a_correction_that_is_made_while_it_retries(airflow):
    run = counting(airflow, required_approvals=3)
    correction = delayed(run, "cleo", quantity=4, channel="slack")
    messages(airflow)
    vote = delayed(run, "bob", channel="slack")
    messages(airflow)
    run.advance()
    assert status(correction) == 200
    run.advance()
    assert status(vote) == 409
    assert "was not saved" in vote.result.result().text
    assert run.voters() == ["cleo"]


def test_bulk_answer_sends_only_the_delayed_ones_again_and_reports_all(airflow):
    busy = counting(airflow, params={})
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
    assert ("1 answer is not saved yet" in first.text, "1 answered with Approve" in first.text) == (
        True,
        True,
    )
    second = send_again(airflow, "bob", first)
    busy.advance()
    assert busy.answer("cleo").status_code == 425, "the bulk answer has kept its place"
    done = airflow.call("bob", "GET", send_again(airflow, "bob", second).headers["location"]).text
    assert ("2 answered with Approve" in done, "Not saved" in done) == (True, False)
    assert busy.request()["params_input"] == {"comment": 'Both "fine"'}
