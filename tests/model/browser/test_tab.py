"""The test helper clicks the intended element, even if scrolling moves it."""

from __future__ import annotations

from random import Random

import pytest
from tests.model.browser.tab import Tab
from tests.model.browser.users import ROWS, TableUser
from tests.model.reviews import Review

CLICKS = 20
_COUNT_CLICKS = """
  window.clicks = 0;
  document.querySelector(arguments[0]).addEventListener('click', event => {
    event.preventDefault();
    window.clicks += 1;
  })"""
_SCROLL_TO_TOP = "scrollTo(0, 0); requestAnimationFrame(() => requestAnimationFrame(arguments[0]))"


@pytest.mark.full
def test_click_hits_a_button_in_a_menu_after_scrolling(airflow, site, browser):
    """The menu follows the page one frame later, so an early click would hit another control."""
    run = Review(airflow, ROWS, row_key="number", edit=["note", "amount"], allow_exclude=True)
    tab = Tab(browser, site, run.url)
    TableUser(tab, ROWS, Random(0)).filter_supplier()
    browser.run("document.body.style.minHeight = '200vh'")
    tab.click(".change-all")
    button = "#bulk-reason ~ button"
    browser.run(_COUNT_CLICKS, button)

    for _ in range(CLICKS):
        browser.run_async(_SCROLL_TO_TOP)
        tab.click(button)
        assert tab.has(":popover-open")

    browser.until("last click", lambda: browser.run("return window.clicks") == CLICKS)
    if browser.name == "chromium":  # The other browsers do not scroll the page for a control in a menu.
        assert browser.run("return scrollY") > 0
