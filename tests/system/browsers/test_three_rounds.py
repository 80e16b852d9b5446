"""Two users take a reply through three rounds, in Chromium on a real Airflow."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, ROOT, Stack
from scripts.environment import OLDEST
from selenium.webdriver import Keys
from tests.system.browser import Browser
from tests.system.pages import SHOTS, keep, log_in, page_of
from tests.system.table_steps import arrive

pytestmark = [pytest.mark.full, pytest.mark.needs("chromium", "chromedriver")]


@pytest.fixture(scope="module", params=[NEWEST, pytest.param(OLDEST, marks=pytest.mark.older)])
def review(request):
    """A run whose tasks all ask, and its emails."""
    with run_mail_server() as (port, emails):
        env = {**build_smtp_environment(port), "PYTHONPATH": str(ROOT)}
        with Stack(request.param, ROOT / "tests/system/dags/rounds", database="postgresql", env=env) as stack:
            run_id = stack.trigger("three_rounds")
            yield SimpleNamespace(stack=stack, dag_id="three_rounds", run_id=run_id, emails=emails)


def open_page(browser, review, user, task_id="reply"):
    """Open a request once its task is waiting."""
    review.stack.wait_tasks(
        review.dag_id, review.run_id, {task_id: review.stack.suspended_state}, timeout=300
    )
    log_in(browser, review.stack, user)
    browser.open(page_of(review, task_id))


def vote(browser, option, comment="", next_text="Timeline"):
    """Press a button, and wait for the next page."""
    browser.find("[name=comment]").send_keys(comment)
    browser.run(f"window.isPrevious = true; document.querySelector('button[value={option}]').click()")
    arrive(browser, next_text)


def read_email(review, number):
    """Wait for an email, and return its text."""
    review.stack.until(f"email {number}", lambda: len(review.emails) >= number, timeout=300)
    return review.emails[number - 1].get_body(("plain",)).get_content()


def test_every_channel_follows_three_rounds(review):
    """The second draft repeats the first, and the model fails once before the third."""
    stack = review.stack
    name = f"rounds-{stack.version}"
    with Browser() as browser:
        open_page(browser, review, "bob")
        vote(browser, "Reject", "Friendlier")
        assert "This is round 2." in read_email(review, 4)
        open_page(browser, review, "alice")
        assert "the same as before" in browser.text()
        vote(browser, "Approve", "Perfect, send it")

        open_page(browser, review, "bob")
        browser.find("#field-0").send_keys(Keys.RETURN + "Kind regards")
        vote(browser, "Approve", next_text="Check your changes")
        vote(browser, "Approve")
        assert "bob asked for changes: Friendlier" in read_email(review, 5)
        open_page(browser, review, "alice")
        vote(browser, "Reject", "Fix the sign")
        assert "alice asked for changes: Fix the sign" in read_email(review, 7)

        open_page(browser, review, "alice")
        keep(browser, f"{name}-third")
        assert browser.find(".corrections del").text == "-50"
        assert "compared" not in browser.text()
        browser.open(f"{stack.url}/dags/{review.dag_id}/runs/{review.run_id}/tasks/reply/required_actions")
        browser.until("the reply in Airflow's tab", lambda: "Dear <customer name>," in browser.text())
        browser.driver.save_screenshot(SHOTS / f"{name}-tab.png")
        for user in ("alice", "bob"):
            open_page(browser, review, user)
            vote(browser, "Approve")
        stack.wait_tasks(review.dag_id, review.run_id, {"reply": "success"}, timeout=300)
        log_in(browser, stack)
        browser.open(page_of(review, "reply").replace("answer", "record"))
        keep(browser, f"{name}-record")

    export = stack.client().get("/handoff/v1/audit", params={"dag_id": review.dag_id, "full": True})
    emails = [read_email(review, number) for number in range(1, 10)]
    (SHOTS / f"{name}.txt").write_text("\n\n".join([*emails, export.text]))
    entries = export.json()["entries"]
    assert [entry["counted"] for entry in entries] == [False] * 4 + [True] * 2
    assert entries[-1]["values"]["value"].endswith("is 50 EUR as of today.\nKind regards")


def test_long_keys_wrap_and_long_options_read_like_text(review):
    """A pinned key must leave room for the other columns."""
    with Browser() as browser:
        open_page(browser, review, "alice", "failures")
        keep(browser, "rounds-keys")
        assert browser.find(".grid tbody th").rect["width"] < 400
        open_page(browser, review, "alice", "choice")
        keep(browser, "rounds-options")
        read_style = browser.find("#options span").value_of_css_property
        assert (read_style("font-weight"), read_style("text-align")) == ("400", "start")

        browser.find("#options span").click()
        browser.run("window.isPrevious = true; document.querySelector('.actions button').click()")
        arrive(browser, "Timeline")
    review.stack.wait_tasks(review.dag_id, review.run_id, {"choice": "success"}, timeout=300)
