"""Single ways in which a browser has lost changes, or sent them too early."""

from __future__ import annotations

import pytest
from selenium.webdriver import Keys
from tests.model.browser.tab import Tab, by_label
from tests.model.browser.users import APPROVE, ROWS, SEARCH
from tests.model.reviews import Review
from tests.system.browser import PROGRAMS, Browser

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.full
AMOUNT = by_label("N10, Amount")
TABLE = {"row_key": "number", "edit": ["amount"], "allow_exclude": True}
# Drivers accept the dialog before a test can see it.
WARNS_BEFORE_LEAVING = "return !dispatchEvent(new Event('beforeunload', {cancelable: true}))"


@pytest.fixture
def tab(airflow, site, browser):
    """The page of a table."""
    return Tab(browser, site, Review(airflow, ROWS, **TABLE).url)


def test_a_plain_request_is_approved(airflow, site, browser):
    run = Review(airflow, "Office chairs")
    Tab(browser, site, run.url).submit(APPROVE)
    assert "Answer saved" in browser.text()
    with site.lock:
        airflow.advance(run.dag_id)
    assert run.paid == ["Office chairs"]


def test_an_edit_on_the_second_page_survives_a_reload(tab):
    """WebKit repeats the POST that has led to that page."""
    tab.submit("[value=next]")
    tab.type(by_label("N15, Amount"), "7.50")
    tab.reload()
    tab.submit(APPROVE)
    assert tab.read_texts(".changes ins") == ["7.50"]


def test_a_form_warns_only_before_a_secret_is_lost(airflow, site, browser):
    tab = Tab(
        browser, site, Review(airflow, {"name": "Holm", "password": "old"}, edit=["name", "password"]).url
    )
    tab.type("#field-0", "Acme")
    assert not browser.run(WARNS_BEFORE_LEAVING)
    tab.type("#field-1", "new")
    assert browser.run(WARNS_BEFORE_LEAVING)
    tab.submit("[value=Reject]")


def test_changes_survive_an_expired_login(tab, site):
    tab.type(AMOUNT, "7.50")
    site.user = None
    tab.submit(SEARCH)
    assert "your changes are kept" in tab.browser.text()
    site.user = "ada"
    tab.submit("main a")
    assert tab.read_value(AMOUNT) == "7.50"


def test_changes_survive_a_refused_reassignment(airflow, site, browser):
    tab = Tab(browser, site, Review(airflow, ROWS, assigned_users=["ada"], **TABLE).url)
    tab.type(AMOUNT, "7.50")
    tab.click("details:has(#to) > summary")
    tab.type("#to", "no such user")
    tab.press_enter()
    tab.submit("[value=restore]")
    assert tab.read_value(AMOUNT) == "7.50"


def test_a_failed_download_leaves_the_page_open(tab, site, browser):
    tab.type(AMOUNT, "7.50")
    site.user = None
    tab.click("[value=rows]")
    browser.until("error", lambda: "The download failed" in browser.text())
    assert "Log in again" in browser.text()
    assert tab.read_value(AMOUNT) == "7.50"


def test_the_value_that_an_excluded_change_releases_is_not_struck_through(airflow, site, browser):
    question = Question(result=[{"number": "N10", "amount": 2}], before=[{"number": "N10", "amount": 1}])
    tab = Tab(browser, site, Review(airflow, question, **TABLE).url)
    tab.click(by_label("Exclude the change to N10"))
    elements = map(browser.find, ("td.marked", ".if-excluded del", ".if-excluded ins"))
    lines = [element.value_of_css_property("text-decoration-line") for element in elements]
    assert lines == ["none", "none", "line-through"]


@pytest.mark.needs(*PROGRAMS["chromium"])
def test_a_download_has_the_unsent_changes(airflow, running_site):
    with Browser() as browser:
        tab = Tab(browser, running_site, Review(airflow, ROWS, **TABLE).url)
        tab.type(AMOUNT, "7.50")
        tab.click("[value=rows]")
        assert b"N10,Acme,open,7.50" in browser.downloaded("review.csv")
        browser.open(f"{running_site.url}/handoff/history?dag=none")
        tab.click(".export")
        assert browser.downloaded("my-answers-*.xlsx").startswith(b"PK")


def test_escape_does_not_hide_an_answer_that_was_sent(tab, site):
    tab.type(AMOUNT, "4444")
    tab.submit(APPROVE)
    site.latency = 1
    with tab.expect_page():
        is_locked, text = tab.escape_while_waiting(APPROVE)
    assert (is_locked, "Nothing is saved" in text, "cannot be taken back" in text) == (True, False, True)
    assert "Answer saved" in tab.browser.text()


def test_a_reload_does_not_call_an_answer_on_its_way_unsent(tab, site, browser):
    tab.type(AMOUNT, "4444")
    tab.submit(APPROVE)
    site.delivers_answers.clear()
    script = "arguments[0].click(); setTimeout(() => location.assign(arguments[1]), 500)"
    with tab.expect_page():
        browser.run(script, browser.find(APPROVE), tab.url)
    text = browser.text()
    assert ("It may still be saved" in text, "unsent" in text, "Not sent" in text) == (True, False, False)
    site.delivers_answers.set()
    browser.until("real state", lambda: "being checked" in browser.text())


def test_two_tabs_keep_both_changes_or_say_that_one_is_lost(tab, browser):
    first = browser.tab()
    with tab.open_second_tab():
        second = browser.tab()
        browser.switch(first)
        tab.click(by_label("Exclude N11"))
        browser.switch(second)
        tab.type(AMOUNT, "7.50")
        assert "Another tab has different unsent changes" in browser.text()
        browser.switch(first)
        tab.reload()
        assert (tab.read_value(AMOUNT), browser.find(by_label("Exclude N11")).is_selected()) == ("7.50", True)
        assert "tab" not in browser.text().split()
        tab.type(AMOUNT, "8.50")
        browser.switch(second)
        tab.type(AMOUNT, "9.50")
    tab.reload()
    assert (tab.read_value(AMOUNT), "have replaced those in another" in browser.text()) == ("9.50", True)


def test_escape_resets_a_filter(tab, browser):
    tab.click("button" + by_label("Filter Supplier"))
    tab.type(by_label("Filter value for Supplier"), "Nobody")
    browser.press(Keys.ESCAPE)
    tab.submit(SEARCH)
    assert not tab.has(".chip")
