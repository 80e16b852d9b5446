"""The inbox by keyboard alone, and on a phone."""

from __future__ import annotations

import pytest
from selenium.webdriver import Keys
from tests.model.browser.tab import Tab, by_label
from tests.model.reviews import Review


@pytest.fixture
def inbox(airflow, site, browser):
    """An inbox with two requests."""
    run = Review(airflow, "Office chairs")
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    return Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}")


@pytest.fixture
def _phone(browser):
    if browser.name != "chromium":
        pytest.skip("Only Chromium emulates a phone.")
    browser.resize(390, 700)
    yield
    browser.resize(1000, 700)


def test_arrow_keys_only_browse_the_sort_orders(inbox, browser):
    browser.run("window.isSamePage = true; document.querySelector('[name=order]').focus()")
    browser.press(Keys.DOWN, Keys.DOWN)
    assert browser.run("return window.isSamePage")
    inbox.press_enter()
    assert "order=deadline" in browser.url


@pytest.mark.usefixtures("inbox")
def test_two_keys_lead_from_a_selected_row_to_the_bulk_answer(browser):
    browser.run("document.querySelector('[name=request]').focus()")
    browser.press(" ", Keys.TAB, Keys.RETURN)
    browser.until("focus", lambda: browser.run("return document.activeElement.name") == "option", timeout=10)


@pytest.mark.usefixtures("_phone")
def test_a_phone_has_select_all_and_the_queue_above_the_list(inbox, browser):
    assert 0 < browser.find("a.review").rect["y"] < browser.find("tbody tr").rect["y"]
    browser.click(by_label("Select all"))
    assert inbox.read_texts(".batch button") == ["Apply to 2 selected"]


def test_the_selection_and_the_comment_survive_a_visit_to_a_request(airflow, site, browser):
    run = Review(airflow, 5)
    tab = Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}")
    tab.click("[name=request]")
    tab.type("[name=comment]", "As agreed")
    tab.submit(".title a")
    tab.go_back()
    assert (tab.has("[name=request]:checked"), tab.read_value("[name=comment]")) == (True, "As agreed")
    browser.run("sessionStorage.clear()")
