"""The Airflow UI, Handoff's pages and links in a browser, under a URL prefix."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

import httpx
import pytest
from dev.receivers import run_mail_server, run_web_server
from dev.stack import Stack
from tests.system.browser import Browser, chosen, fields, press
from tests.system.conftest import Run
from tests.system.pages import form_of, link_of, log_in, page_of, race

OPTION = '100 % "sure"'
ASKED = {"city": "Ærø & Søn", "amount": 12, "code": "007", "urgent": True}
#: Simulates an inactive tab, which does not refresh but can still submit.
ASLEEP = """
  const send = XMLHttpRequest.prototype.send, open = XMLHttpRequest.prototype.open;
  XMLHttpRequest.prototype.open = function (method, ...rest) {
    this.reads = method.toUpperCase() === 'GET';
    return open.call(this, method, ...rest);
  };
  XMLHttpRequest.prototype.send = function (...rest) { if (!this.reads) send.apply(this, rest); };
  const real = window.fetch;
  window.fetch = (...rest) => (rest[1]?.method ?? 'GET') === 'GET' ? new Promise(() => {}) : real(...rest);
"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """A Chromium for all versions."""
    with Browser() as running:
        yield running


@pytest.mark.proves("links")
@pytest.mark.needs("chromium", "chromedriver")
def test_a_link_opens_airflows_page_with_its_values(stack: Stack, browser: Browser) -> None:
    """The option is chosen and the fields are filled in, mapped or not, and what is shown is what is sent.

    The run's id has colons and a plus sign; the links were made in the task, by a notifier written for the
    standard operators.
    """
    run = Run(stack, "links_pages", "manual__2026-01-01T00:00:00+00:00")
    stack.trigger(run.dag_id, run_id=run.run_id)
    run.wait_tasks({"group.ask": stack.suspended_state, ("each.ask", 1): stack.suspended_state})
    log_in(browser, stack)
    for task_id, map_index, subject in (("group.ask", -1, "Unmapped?"), ("each.ask", 1, "Mapped 1?")):
        link = run.xcom(task_id, "link", map_index=map_index)
        assert link.startswith(f"{stack.url}/dags/links_pages/runs/")
        browser.open(link)
        browser.until(
            f"question {subject}", lambda s=subject: s in browser.text() and "city" in fields(browser)
        )
        shown = {name: fields(browser)[name] for name in ASKED}
        assert shown == {"city": "Ærø & Søn", "amount": "12", "code": "007", "urgent": True}
        assert chosen(browser) == OPTION
    press(browser, "Respond")

    def answer() -> dict[str, Any] | None:
        found = next(row for row in run.hitl() if row["task_instance"]["map_index"] == 1)
        return found if found["response_received"] else None

    answered = browser.until("answer", answer)
    assert (answered["chosen_options"], answered["params_input"]) == ([OPTION], ASKED)


@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("pages_tries")
def test_a_stale_tab_of_airflows_page_answers_nothing(run: Any, browser: Browser) -> None:
    """The outdated tab gets 409, and the current tab can answer."""

    def refused() -> bool:
        named = {"event": "handoff_refused", "dag_id": run.dag_id, "run_id": run.run_id}
        return bool(run.stack.get("eventLogs", **named)["total_entries"])

    page = f"{run.stack.url}/dags/{run.dag_id}/runs/{run.run_id}/tasks/choose/required_actions"
    log_in(browser, run.stack)
    old = browser.tab()
    browser.open(page)
    browser.until("the first question", lambda: "Which of try 1?" in browser.text())
    browser.run(ASLEEP)
    run.clear(["choose"])
    run.wait_tasks({"choose": run.stack.suspended_state})
    new = browser.new_tab()
    browser.open(page)
    browser.until("the second question", lambda: "Which of try 2?" in browser.text())
    browser.switch(old)
    press(browser, "a")
    # Up to 3.3 Airflow's page also shows the status by name.
    run.stack.until("the refusal", refused)
    assert not run.hitl()[0]["chosen_options"], "the request stays open"
    browser.open(page)
    browser.until("the reason", lambda: "asked again" in browser.text())
    browser.switch(new)
    press(browser, "a")
    browser.until("the answer", lambda: run.hitl()[0]["chosen_options"] == ["a"])
    assert run.wait_run() == "success"


@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("pages_approval", conf={"number": 1})
@pytest.mark.run("pages_approval", conf={"number": 2})
def test_our_pages_lead_from_one_to_the_other(runs: list[Any], browser: Browser) -> None:
    """From the task to its answer page, the inbox and the history; and without a login by a signed link."""
    listed, linked = runs
    stack = listed.stack
    log_in(browser, stack)
    browser.open(f"{stack.url}/dags/{listed.dag_id}/runs/{listed.run_id}/tasks/approve/details")
    find = """
      const found = [...document.querySelectorAll('a')].find(e => e.innerText.trim() === 'Answer page');
      if (found) found.target = '_self';
      if (found) found.click();
      return Boolean(found)"""
    browser.until("the button", lambda: browser.run(find))
    browser.until("the question", lambda: "Pay invoice 1?" in browser.text())
    assert browser.url == page_of(listed, "approve")
    browser.open(f"{stack.url}/handoff/inbox?run_id={quote(listed.run_id)}")
    browser.run("document.querySelector('table.list p a').click()")
    browser.until("the answer page", lambda: "requested by" in browser.text())
    browser.run("document.querySelector('button[name=option][value=Approve]').click()")
    browser.until("the thanks", lambda: "Answer saved" in browser.text())
    browser.open(f"{stack.url}/handoff/history?run_id={quote(listed.run_id)}")
    assert "Pay invoice 1?" in browser.text()
    assert browser.run("return [...document.styleSheets].length") > 0, "the style was found"
    browser.forget()
    link = link_of(linked, "approve")
    browser.open(link)
    browser.until("the question", lambda: "Pay invoice 2?" in browser.text())
    token = link.partition("token=")[2]
    browser.until("the strip", lambda: token not in browser.url)
    browser.run("document.querySelector('button[name=option][value=Reject]').click()")
    browser.until("the thanks", lambda: "Answer saved" in browser.text())
    assert [run.wait_run() for run in runs] == ["success"] * 2
    assert linked.hitl()[0]["chosen_options"] == ["Reject"]
    assert token not in (stack.home / "api-server.log").read_text(errors="replace")


@pytest.mark.alone  # Fifty clients saturate the API server.
@pytest.mark.run("pages_approval")
def test_fifty_answers_through_page_link_api_and_cli_are_one(run: Any) -> None:
    """Exactly one answer is accepted, and the other responses name the respondent."""
    race(run)


def test_email_webhook_and_chat_links_work(stack: Stack) -> None:
    """Links sent by a real task open the page, and the email's button can answer."""
    client = stack.client()
    with (
        run_mail_server() as (port, mails),
        run_web_server() as (url, hooks),
        run_web_server() as (slack, chats),
        run_web_server() as (apprise, pushes),
    ):
        extra = json.dumps({"disable_ssl": True, "disable_tls": True})
        mail = {
            "connection_id": "pages_mail",
            "conn_type": "smtp",
            "host": "127.0.0.1",
            "port": port,
            "extra": extra,
        }
        hook = {"connection_id": "pages_hook", "conn_type": "http", "host": url, "password": "hook-secret"}
        chat = {"connection_id": "pages_chat", "conn_type": "slack", "password": "xoxb-1"}
        services = [{"path": apprise.replace("http://", "json://"), "tag": "her-phone"}]
        push = {"connection_id": "pages_push", "conn_type": "apprise"}
        for connection in (
            mail,
            hook,
            {**chat, "extra": json.dumps({"base_url": f"{slack}/api/"})},
            {**push, "extra": json.dumps({"config": json.dumps(services)})},
        ):
            assert client.post("/api/v2/connections", json=connection).status_code == 201
        run_id = stack.trigger("pages_notified", {"order": 12})
        stack.wait_settled("pages_notified", run_id)
    (message,), (call,) = mails, hooks
    assert message["To"] == "mona@example.org"
    assert message["Subject"] == "Ship order 12?"
    shown = message.get_body(("html",)).get_content()
    button = re.search(r'href="([^"]+)"[^>]*>Approve</a>', shown.replace("\n", " "))
    assert button is not None
    (posted,) = (json.loads(chat["body"]) for chat in chats)
    assert posted["channel"] == "U1"
    buttons = [button["text"]["text"] for button in posted["blocks"][-1]["elements"]]
    assert buttons == ["Approve", "Reject", "Review request"]
    (pushed,) = (json.loads(push["body"]) for push in pushes)
    assert pushed["title"] == "Ship order 12?"
    content = json.loads(call["body"])
    assert (content["title"], content["person"]["name"]) == ("Order 12", "Mona")
    (tapped,) = set(re.findall(r"without a login: (\S+)", pushed["message"]))
    for link in (content["link"], posted["blocks"][-1]["elements"][-1]["url"], tapped):
        page = httpx.get(link, trust_env=False)
        assert ">Reject</button>" in page.text
    page = httpx.get(html.unescape(button[1]), trust_env=False)
    assert ">Reject</button>" in page.text, "an Approve link can also reject"
    # This answer waits for the resume delay.
    sent = httpx.post(
        f"{stack.url}/handoff/link",
        data={**form_of(page), "option": "Approve"},
        trust_env=False,
        timeout=90,
    )
    assert "Answer saved" in sent.text, sent.text
    assert stack.wait_run("pages_notified", run_id) == "success"
    (row,) = stack.hitl("pages_notified", run_id)
    assert row["responded_by_user"]["name"] == "Mona"
    # Links appear in neither the task log nor the API server log.
    token = content["link"].partition("token=")[2]
    logs = stack.task_log("pages_notified", run_id, "approve") + (stack.home / "api-server.log").read_text()
    assert token not in logs
