"""The order and the deadline of delayed answers, with two API servers and with slow pods."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime

import pytest
from dev.cluster import Cluster
from dev.stack import NEWEST, ROOT, Stack
from tests.system.browser import Browser
from tests.system.pages import keep, log_in, page_of
from tests.system.remote import asking, start

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]
DAGS = ROOT / "tests" / "system" / "dags" / "order"
VOTERS = ("alice", "bob", "carol")


@pytest.fixture(scope="module")
def servers(airflow_version):
    """Two API servers, with the voters logged in."""
    with Cluster(airflow_version, DAGS, database="postgresql") as stack:
        for user in VOTERS:
            stack.client(user)
        yield stack


def vote(run, user, approved, server=0):
    """Vote as a client does, which retries after 425."""
    url = f"{(run.stack.url, run.stack.second_url)[server]}{run.route}/approve/ask"
    client = run.stack.client(user)
    return run.stack.retry_while_delayed(lambda: client.post(url, json={"approved": approved})).status_code


def start_counting(run):
    """Let the task count its votes."""
    run.stack.client().post("/api/v2/variables", json={"key": run.run_id, "value": "go"}).raise_for_status()


def test_veto_that_is_sent_a_second_earlier_wins_every_race(servers):
    """The veto and the deciding approval go to different servers, while a vote is being counted."""
    results, races = [], 20 if servers.version == NEWEST else 2
    for number in range(races):
        run = asking(servers, "veto")
        assert vote(run, "alice", True) == 200
        with ThreadPoolExecutor() as pool:
            veto = pool.submit(vote, run, "bob", False, number % 2)
            time.sleep(1)
            approval = pool.submit(vote, run, "carol", True, 1 - number % 2)
            time.sleep(number / races)  # Vary which of them polls first.
            start_counting(run)
        run.wait_run()
        results.append((veto.result(), approval.result(), run.states()["pay"]))
    assert results == [(200, 409, "skipped")] * races


@pytest.mark.parametrize(("is_in_time", "expected"), [(True, (200, "success")), (False, (409, "skipped"))])
def test_arrival_decides_whether_a_vote_is_in_time(servers, is_in_time, expected):
    """The task is busy with the first vote until after the deadline."""
    run = asking(servers, "deadline")
    facts = servers.client().get(f"{run.route}/requests/ask").json()["handoff"]
    deadline = datetime.fromisoformat(facts["expires_at"].replace("Z", "+00:00"))
    assert vote(run, "alice", True) == 200
    with ThreadPoolExecutor() as pool:
        early = pool.submit(vote, run, "bob", True, 1) if is_in_time else None
        servers.until("the deadline", lambda: (datetime.now(UTC) - deadline).total_seconds() > 2)
        sent = early or pool.submit(vote, run, "bob", True, 1)
        start_counting(run)
    run.wait_run()
    assert (sent.result(), run.states()["pay"]) == expected, run.describe()


def retry_until_saved(browser, stack, button, name, saved):
    """Submit without JavaScript, retry with it, and then let the task count the earlier vote."""
    browser.scripts(run=False)
    browser.run("document.querySelector(arguments[0]).click()", button)
    browser.until("a page without JavaScript", lambda: "Send again" in browser.text())
    keep(browser, name)
    browser.scripts(run=True)
    browser.run("document.querySelector('#retry button').click()")
    browser.until("the automatic retry", lambda: "Keep this page open" in browser.text())
    assert not browser.run("return document.querySelectorAll('form:not(#retry) button:enabled').length")
    set_slots(stack, 8)
    browser.until("the confirmation", lambda: saved in browser.text(), timeout=120)


def set_slots(stack, slots):
    """Resize the pool in which the votes are counted."""
    pool = {"name": "gate", "slots": slots, "include_deferred": False}
    body = {"actions": [{"action": "create", "entities": [pool], "action_on_existence": "overwrite"}]}
    stack.client().patch("/api/v2/pools", json=body).raise_for_status()


@pytest.mark.needs("chromium", "chromedriver")
def test_browser_retries_a_bulk_answer_and_a_corrected_table():
    """The warning about unsent changes must not interrupt the retry."""
    settings = {"AIRFLOW__HANDOFF__MAX_ANSWER_WAIT": "2"}
    with Stack(NEWEST, DAGS, database="postgresql", env=settings) as stack, Browser() as browser:
        set_slots(stack, 8)
        run = start(stack, "pooled")
        run.wait_tasks(dict.fromkeys(("plain", "table"), stack.suspended_state))
        log_in(browser, stack, "bob")

        set_slots(stack, 0)
        assert run.answer("plain", "Approve", user="alice").status_code == 200
        browser.open(f"{stack.url}/handoff/inbox?text=payment")
        browser.run("document.querySelector('input[name=request]').click()")
        browser.run("document.querySelector('select[name=option]').value = 'Approve'")
        retry_until_saved(browser, stack, "[data-count]", "retry-bulk", "You approved 1 request")

        set_slots(stack, 0)
        assert run.answer("table", "Approve", user="alice").status_code == 200
        browser.open(page_of(run, "table"))
        browser.run("document.querySelector('.grid td input[value=\"2\"]').focus()")
        browser.press("5")
        browser.run("document.querySelector('button[value=Approve]').click()")
        browser.until("the summary", lambda: "Check your changes" in browser.text())
        retry_until_saved(browser, stack, "button[value=Approve]", "retry-table", "Answer saved.")
        for user in ("alice", "carol"):
            stack.until("the vote", lambda user=user: run.answer("table", "Approve", user=user).is_success)
        run.wait_tasks({"table": "success"})
        assert run.xcom("table")[1]["amount"] == 52


@pytest.mark.needs("chromium", "chromedriver")
def test_three_approvers_press_once_while_pods_take_40_seconds_to_start():
    """The last one waits for two pods, which is longer than two HTTP requests may take."""
    from dev.executors import KubernetesStack

    with KubernetesStack(NEWEST, DAGS) as stack, ExitStack() as browsers:
        run = asking(stack, "three")
        stack.kubelet.delays.start = 40
        tabs = [browsers.enter_context(Browser()) for _ in VOTERS]
        for tab, user in zip(tabs, VOTERS, strict=True):
            log_in(tab, stack, user)
            tab.open(page_of(run, "ask"))
            tab.run("document.querySelector('#comment').value = arguments[0]", f"Checked by {user}")
        for tab in tabs:
            tab.run("setTimeout(() => document.querySelector('button[value=Approve]').click(), 1000)")
        assert run.wait_run(timeout=400) == "success", run.describe()
        votes = {one["respondent"]["name"]: one["comment"] for one in run.xcom("ask")["votes"]}
        assert votes == {user: f"Checked by {user}" for user in VOTERS}
        for tab in tabs:
            tab.until("the receipt", lambda tab=tab: "You approved this" in tab.text())
