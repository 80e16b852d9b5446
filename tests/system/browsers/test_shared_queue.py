"""Two users share a queue on a real Airflow. Alice has JavaScript, and Bob does not."""

from __future__ import annotations

from urllib.parse import parse_qs, urlsplit

import pytest
from dev.stack import NEWEST, ROOT, Stack
from scripts.environment import OLDEST
from tests.system.browser import Browser
from tests.system.pages import faults, keep, log_in

pytestmark = pytest.mark.needs("chromium", "chromedriver")
ADDITION = " We will also send a voucher."


@pytest.fixture(scope="module", params=[NEWEST, pytest.param(OLDEST, marks=pytest.mark.older)])
def team(request):
    """An Airflow, and the browsers of both users."""
    with (
        Stack(request.param, ROOT / "tests/system/dags/shared_queue", database="postgresql") as stack,
        Browser() as alice,
        Browser() as bob,
    ):
        log_in(alice, stack, "alice")
        log_in(bob, stack, "bob")
        bob.scripts(run=False)
        yield stack, alice, bob


def press(browser, label, next_text):
    """Press a link or a button, and wait for the next page."""
    script = """
      window.isPrevious = true;
      [...document.querySelectorAll('a, button')].find(one => one.innerText === arguments[0]).click()"""
    browser.run(script, label)
    is_loaded = "return !window.isPrevious && document.readyState === 'complete'"
    browser.until(next_text, lambda: browser.run(is_loaded) and next_text in browser.text(), timeout=180)


def start_reviewing(stack, dag_id, *browsers):
    """Trigger a run, and let each user select "Review one by one"."""
    run_id = stack.trigger(dag_id)
    waiting = {("reply", index): stack.suspended_state for index in range(3)}
    stack.wait_tasks(dag_id, run_id, waiting, timeout=300)
    for browser in browsers:
        browser.open(f"{stack.url}/handoff/inbox?dag={dag_id}")
        press(browser, "Review one by one", "3 requests left")


def read_index(browser):
    """Return the map index of the open request."""
    return parse_qs(urlsplit(browser.url).query)["map_index"]


def edit_reply(browser, addition=ADDITION):
    """Append to the reply, and return all of it."""
    browser.find("#field-0").send_keys(addition)
    return browser.find("#field-0").get_property("value")


def test_a_user_who_walks_away_keeps_her_text(team, axe):
    """Bob gets the other requests, and then sends hers back to the model."""
    stack, alice, bob = team
    start_reviewing(stack, "replies_1", alice, bob)
    text = edit_reply(alice)
    for next_text in ("2 requests left", "A colleague opened it"):
        assert read_index(bob) != read_index(alice)
        press(bob, "Approve", next_text)
    keep(bob, f"queue-{stack.version}-inbox")
    press(bob, "Send this reply?", "A colleague opened this request")
    keep(bob, f"queue-{stack.version}-taken")
    bob.find("#comment").send_keys("Mention the order number.")
    press(bob, "Request changes", "Answer saved")
    alice.until("the notice", lambda: "has changed since you opened it" in alice.text(), timeout=180)
    keep(alice, f"queue-{stack.version}-changed")
    press(alice, "Approve", "What you entered")
    keep(alice, f"queue-{stack.version}-refused")
    assert faults(alice, axe) == []
    assert alice.find("#unsent-1").get_property("value") == text
    assert ADDITION not in alice.find("#field-0").get_property("value")
    press(alice, "Approve", "Answer saved")


def test_two_approvers_share_a_request_and_the_slower_one_keeps_his_text(team):
    """Both correct the same reply."""
    stack, alice, bob = team
    start_reviewing(stack, "replies_2", alice, bob)
    assert read_index(alice) == read_index(bob)
    text = edit_reply(bob)
    edit_reply(alice, " Thank you.")
    press(alice, "Approve", "Check your changes")
    press(alice, "Approve", "2 requests left")
    press(bob, "Approve", "What you entered")
    keep(bob, f"queue-{stack.version}-conflict")
    assert bob.find("#unsent-1").get_property("value") == text
    press(bob, "Answer later", "3 requests left")
    assert read_index(alice) == read_index(bob)
