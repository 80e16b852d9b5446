"""Single ways in which a browser has lost changes, or sent them too early."""

# ruff: noqa: D103 - the test names state the expected behavior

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


def test_a_form_is_not_sent_by_enter_and_warns_before_its_input_is_lost(airflow, site, browser):
    tab = Tab(browser, site, Review(airflow, {"name": "Holm"}, edit=True).url)
    assert not browser.run(WARNS_BEFORE_LEAVING)
    tab.type("#field-0", "Acme" + Keys.RETURN)
    assert browser.run(WARNS_BEFORE_LEAVING)
    tab.submit(APPROVE)
    assert tab.read_texts(".changes ins") == ["Acme"]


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
    elements = map(browser.find, ("td.marked", "td.marked del", AMOUNT))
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
        assert browser.downloaded("decisions-*.xlsx").startswith(b"PK")
