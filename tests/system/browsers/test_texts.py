"""Two users review and correct what a model wrote, in Chromium on a real Airflow."""

from __future__ import annotations

import os
import re
import subprocess
from types import SimpleNamespace

import pytest
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, ROOT, Stack
from scripts.environment import OLDEST
from tests.system.browser import Browser
from tests.system.pages import PHONE, SHOTS, faults, keep, log_in, page_of
from tests.system.table_steps import arrive

pytestmark = pytest.mark.needs("chromium", "chromedriver")
CHANGE_A_DIGIT = """
  const inputs = [...document.querySelectorAll('#answer textarea, #answer [type=text]')];
  const input = inputs.find(one => /\\b20\\b/.test(one.value));
  input.value = input.value.replace(/\\b20\\b/, '200')"""
FIND_THE_MARK = """
  const mark = [...document.querySelectorAll('ins')].find(one => one.innerText === '200');
  const box = mark.getClientRects()[0];
  return document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2) === mark"""


@pytest.fixture(scope="module", params=[NEWEST, pytest.param(OLDEST, marks=pytest.mark.older)])
def reviews(request):
    """A run whose tasks all ask, and the emails that Bob gets."""
    with run_mail_server() as (port, emails):
        env = {**build_smtp_environment(port), "PYTHONPATH": str(ROOT)}
        with Stack(request.param, ROOT / "tests/system/dags/texts", database="postgresql", env=env) as stack:
            run_id = stack.trigger("model_output")
            yield SimpleNamespace(stack=stack, dag_id="model_output", run_id=run_id, emails=emails)


def approve(browser, next_text):
    """Press Approve, and wait for the next page."""
    browser.run("window.isPrevious = true; document.querySelector('button[value=Approve]').click()")
    arrive(browser, next_text)


def show_in_terminal(reviews, task_id):
    """Return the output of ``handoff show``."""
    stack = reviews.stack
    token = stack.client("bob").headers["authorization"].split()[-1]
    command = [stack.venv / "bin/handoff", "show", f"{reviews.dag_id}/{reviews.run_id}/{task_id}"]
    env = {**os.environ, "HANDOFF_URL": stack.url, "HANDOFF_TOKEN": token, "no_proxy": "127.0.0.1"}
    return subprocess.check_output(command, env=env, text=True)


@pytest.mark.parametrize("task_id", ["reply", "report", "query", "chat", "replies", "metrics"])
def test_one_changed_digit_is_visible_without_scrolling(reviews, axe, task_id):
    """Airflow's tab, the email and the CLI mention the correction too."""
    stack = reviews.stack
    name = f"texts-{stack.version}-{task_id}"
    stack.wait_tasks(reviews.dag_id, reviews.run_id, {task_id: stack.suspended_state}, timeout=300)
    with Browser() as browser:
        log_in(browser, stack, "alice")
        browser.open(page_of(reviews, task_id))
        subject = browser.find("h1").text
        keep(browser, f"{name}-asked")
        assert "U+" not in browser.text()
        browser.run(CHANGE_A_DIGIT)
        approve(browser, "Check your changes")
        keep(browser, f"{name}-summary")
        approve(browser, "Timeline")

        def find_second_email():
            return [email for email in reviews.emails if subject in email["subject"]][1:]

        email = stack.until("the second email", find_second_email, timeout=300)[0]
        stack.wait_tasks(reviews.dag_id, reviews.run_id, {task_id: stack.suspended_state}, timeout=300)
        texts = [email.get_body(("plain",)).get_content(), show_in_terminal(reviews, task_id)]
        (SHOTS / f"{name}.txt").write_text("\n\n".join(texts))
        for text in texts:
            own_text = re.sub(r"(?m)^earlier:.*", "", text)  # Other tasks of the run have the same letter.
            assert task_id != "reply" or own_text.count("cracked shade") == 1
            assert any("20" in line and "200" in line.partition("→")[2][:40] for line in text.splitlines())

        log_in(browser, stack, "bob")
        browser.open(
            f"{stack.url}/dags/{reviews.dag_id}/runs/{reviews.run_id}/tasks/{task_id}/required_actions"
        )
        browser.until("the correction in Airflow's tab", lambda: "alice corrected" in browser.text())
        browser.resize(1440, 1100)
        browser.driver.save_screenshot(SHOTS / f"{name}-tab.png")
        browser.open(page_of(reviews, task_id))
        keep(browser, f"{name}-corrected")
        browser.resize(1200, 640)  # The reply's screenshot is docs/images/text_changes.png.
        browser.driver.save_screenshot(SHOTS / f"{name}-manual.png")
        assert "U+" not in browser.text() + "".join(texts)
        assert faults(browser, axe) == []
        browser.resize(PHONE, 640)
        assert browser.run(FIND_THE_MARK)
        if task_id == "replies":
            approve(browser, "Confirm the approval")
        approve(browser, "Timeline")
        stack.wait_tasks(reviews.dag_id, reviews.run_id, {task_id: "success"}, timeout=300)
        browser.open(page_of(reviews, task_id))
        keep(browser, f"{name}-approved")
