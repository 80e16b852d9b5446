"""The pages follow a run, without getting in the user's way."""

from __future__ import annotations

import pytest
from dev.payments import Payments
from selenium.webdriver import ActionChains, Keys
from tests.model.browser.tab import Tab
from tests.model.browser.users import APPROVE
from tests.model.release import add_release_tasks

from airflow_handoff.operators.hitl import HITLEntryOperator

# A page that opens by itself ignores clicks at first.
IS_SETTLED = "return document.getAnimations().length === 0"
# Returning to a tab polls at once.
SHOW_TAB = "document.dispatchEvent(new Event('visibilitychange'))"


@pytest.fixture
def run(airflow):
    """A run of the README's Dag."""
    return Payments(airflow, add_release_tasks)


@pytest.fixture
def inbox(run, site, browser):
    """The inbox, limited to that Dag."""
    return Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}&order=subject")


@pytest.fixture
def busy_inbox(airflow, run, site, browser):
    """Three runs, of which the oldest waits at "Release?", a paused Dag and another Dag."""

    def add_long_form():
        params = {"reason": f"Needed for {run.dag_id}, " + "and for more " * 40, "amount": 99_000.5}
        HITLEntryOperator(task_id="ask", subject="Resize the cluster? " * 8, params=params)

    paused = Payments(airflow, add_long_form)
    paused.call("admin", "PATCH", f"/api/v2/dags/{paused.dag_id}", is_paused=True)
    run.answer("region", "US")
    run.answer("notes", "OK")
    for run_id in ("S", "T"):
        run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id=run_id, logical_date=None)
    Payments(airflow, add_long_form)
    return Tab(browser, site, f"/handoff/inbox?text={run.dag_id}")


@pytest.mark.parametrize("run_id", ["T", pytest.param("S", marks=pytest.mark.full)])
@pytest.mark.parametrize(
    "task_ids", [("notes", "region"), pytest.param(("region", "notes"), marks=pytest.mark.full)], ids="-".join
)
def test_the_release_dag_takes_five_clicks(airflow, run, busy_inbox, site, browser, run_id, task_ids):
    inbox = busy_inbox

    def read_other_states():
        with site.lock:
            return [ti.state for ti in airflow.task_instances(run.dag_id) if ti.run_id != run_id]

    def wait_for_text(text):
        with site.lock:
            airflow.advance(run.dag_id)
        browser.until(text, lambda: text in browser.text() and browser.run(IS_SETTLED))

    other_states = read_other_states()
    assert inbox.read_texts(".list .badge.bad") == ["On hold"]
    inbox.submit(f".title a[href*='run_id={run_id}&task_id={task_ids[0]}']")
    for task_id in task_ids:
        if task_id == "region":
            inbox.submit("[value=EU]")
        else:
            inbox.submit("[value=OK]")
    wait_for_text("this continues with “Route”")
    inbox.submit(APPROVE)
    with site.lock:
        airflow.advance(run.dag_id)
    browser.until("the branch", lambda: inbox.has("[value=announce]") and browser.run(IS_SETTLED))
    inbox.submit("[value=announce]")
    wait_for_text("Nothing more is needed from you.")
    assert read_other_states() == other_states


@pytest.mark.parametrize("text", ["", pytest.param("one long line " * 8, marks=pytest.mark.full)])
def test_enter_in_the_only_field_sends_no_answer(airflow, site, browser, text):
    run = Payments(airflow, lambda: HITLEntryOperator(task_id="ask", subject="Reply?", params={"a": text}))
    tab = Tab(browser, site, f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")
    tab.type("#field-0", f"Dear Kim,{Keys.RETURN} we are sorry.")
    tab.submit("[value=OK]")
    assert "Dear Kim, we are sorry." in browser.text()


def test_an_open_page_says_that_its_request_has_closed(run, inbox, site, browser):
    inbox.submit(".title a[href*='task_id=notes']")
    inbox.type("#field-0", "typed")
    place = browser.find("[value=OK]").rect
    with site.lock:
        run.answer("notes", "OK", user="bob")
    browser.until(
        "notice", lambda: browser.run(SHOW_TAB) or "no longer waiting for an answer" in browser.text()
    )
    assert (inbox.read_value("#field-0"), browser.find("[value=OK]").rect) == ("typed", place)
    assert inbox.read_texts(".status") == ["Answered by Bob Example"]
    inbox.submit("#request-changed button")
    assert "typed" in inbox.read_texts(".unsent")[0]


def test_the_inbox_says_when_the_server_cannot_be_reached(inbox, site, browser):
    site.is_down = True
    browser.until("warning", lambda: browser.run(SHOW_TAB) or "cannot be reached" in browser.text())
    site.is_down = False
    browser.until("recovery", lambda: browser.run(SHOW_TAB) or "cannot be reached" not in browser.text())


def test_an_inbox_that_refills_offers_to_review_one_by_one(airflow, run, site, browser):
    inbox = Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}&run_id=S")
    assert "Review one by one" not in browser.text()
    with site.lock:
        run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    browser.until("button", lambda: browser.run(SHOW_TAB) or "Review one by one" in browser.text())
    inbox.submit("#review")
    assert "2 requests left" in browser.text()


@pytest.mark.full
def test_the_inbox_keeps_a_selection_and_the_row_under_the_pointer(run, inbox, site, browser):
    def point_at(selector):
        ActionChains(browser.driver, duration=0).move_to_element(browser.find(selector)).perform()

    inbox.type("[name=text]", "typed")
    inbox.click("tbody tr:last-child [name=request]")
    with site.lock:
        run.answer("notes", "OK", user="bob")
    browser.run(SHOW_TAB)
    browser.until("offer", lambda: "This list has changed" in browser.text())
    assert inbox.has("[name=request]:checked")
    inbox.click("[name=request]:checked")
    browser.run("document.activeElement.blur()")
    count = len(site.requested_paths)
    for _ in range(2):
        count += 1
        browser.until("poll", lambda count=count: browser.run(SHOW_TAB) or len(site.requested_paths) >= count)
    assert inbox.read_texts(".title a") == ["What is new?", "Which region?"]
    point_at("h1")
    browser.until("new list", lambda: inbox.read_texts(".title a") == ["Which region?"])
    assert inbox.read_value("[name=text]") == "typed"
    inbox.click("[data-all]")
    assert "Apply to 1 selected" in browser.text()


@pytest.mark.full
def test_typed_text_keeps_the_next_request_from_opening(airflow, run, site, browser):
    run.answer("notes", "OK")
    inbox = Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}")
    with inbox.expect_page():  # "Review one by one" ends in the list.
        browser.open(f"{site.url}/handoff/next?list=review%3D1%26dag%3D{run.dag_id}")
    inbox.submit("[value=EU]")
    inbox.type("[name=text]", "typed")
    with site.lock:
        airflow.advance(run.dag_id)
    browser.until("link", lambda: "Next for you: Release?" in browser.text())
    assert inbox.read_value("[name=text]") == "typed"


@pytest.mark.full
@pytest.mark.parametrize(
    # In Firefox, the test's scripts have their own Date.
    "change",
    ["Object.defineProperty(document, 'hidden', {value: true})", "window.Date.now = () => 1e14"],
)
def test_polling_stops_in_a_hidden_tab_and_after_some_time(site, browser, inbox, change):
    script = f"""
      const done = arguments[0], realFetch = fetch;
      let timers = 0;
      window.setTimeout = () => {{ timers += 1; }};
      // The change happens during a poll, which must then not schedule another.
      window.fetch = async (...request) => {{
        const response = await realFetch(...request);
        {change};
        requestAnimationFrame(() => requestAnimationFrame(() => done(timers)));
        return response;
      }};
      {SHOW_TAB}"""
    assert browser.run_async(script) == 0
