"""What the user came for is on the first screen, and controls appear when they are of use."""

from __future__ import annotations

import pytest
from tests.model.browser.tab import Tab, by_label
from tests.model.reviews import Review, payments

_IS_IN_VIEW = """
  return [...document.querySelectorAll(arguments[0])].slice(0, arguments[1]).map((element) => {
    const box = element.getBoundingClientRect();
    const corners = [[box.left + 4, box.top + 4], [box.right - 4, box.bottom - 4]];
    return corners.every(([x, y]) => element.contains(document.elementFromPoint(x, y)));
  })"""
_READ_LINE = "return getComputedStyle(document.querySelector(arguments[0])).textDecorationLine"


@pytest.fixture
def phone(browser):
    if "chrom" not in browser.driver.name:
        pytest.skip("Only Chromium can emulate a screen")
    browser.resize(360, 640)
    yield browser
    browser.resize(1000, 700)


def test_a_phone_shows_the_controls_of_a_row_and_every_tab(airflow, site, phone):
    run = payments(airflow, 6)
    Tab(phone, site, run.url)
    assert phone.run(_IS_IN_VIEW, ".grid td input", 3) == [True] * 3
    with site.lock:
        run.approve("ada")
    Tab(phone, site, f"/handoff/history?dag={run.dag_id}")
    assert phone.run(_IS_IN_VIEW, ".tabs a", 6) == [True] * 6
    assert phone.find(".list").rect["y"] < 640 / 2
    assert not phone.find("[name=approver]").is_displayed()
    phone.click(".unfold")
    assert phone.find("[name=approver]").is_displayed()


def test_a_correction_crosses_out_a_calculated_total(airflow, site, browser):
    tab = Tab(browser, site, payments(airflow, 3).url)
    values = (".calculated td + td", ".figures > table td + td")
    assert [browser.run(_READ_LINE, selector) for selector in values] == ["none", "none"]
    tab.type(by_label("INV-4100, Amount"), "12")
    assert [browser.run(_READ_LINE, selector) for selector in values] == ["line-through", "none"]
    tab.submit("[data-if-edited]")
    assert [browser.run(_READ_LINE, selector) for selector in values] == ["line-through", "none"]


def test_details_follow_a_request_without_a_timeline(airflow, site, browser):
    Tab(browser, site, Review(airflow, 5).url)
    assert browser.find(".technical").rect["x"] == browser.find(".decision").rect["x"]


def test_a_receipt_stops_saying_what_is_left_when_that_changes(airflow, site, browser):
    run = Review(airflow, 5)
    tab = Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}")
    tab.click("[name=request]")
    browser.run("document.querySelector('#bulk-option').value = 'Approve'")
    tab.submit(".batch button")
    assert "waiting for you" in browser.text()
    with site.lock:
        run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    browser.until("the new request", lambda: "Approve the payment" in browser.text())
    assert ("You approved 1 request" in browser.text(), "waiting for you" in browser.text()) == (True, False)
