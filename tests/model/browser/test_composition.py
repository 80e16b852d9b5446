"""Typing with an input method."""

from __future__ import annotations

import pytest
from tests.model.browser.tab import Tab
from tests.model.browser.users import ROWS
from tests.model.reviews import Review

_IS_ENTER_HANDLED = """
  const event = new KeyboardEvent('keydown', {key: 'Enter', bubbles: true, cancelable: true});
  Object.defineProperty(event, 'keyCode', {value: arguments[1]});
  addEventListener('submit', event => event.preventDefault(), {capture: true});
  return !document.querySelector(arguments[0]).dispatchEvent(event)"""


@pytest.mark.full
def test_the_enter_that_confirms_a_word_does_nothing_else(airflow, site, browser):
    """Safari sends it after the composition has ended, with the key code 229."""
    run = Review(airflow, ROWS, row_key="number", edit=["note", "amount"], allow_exclude=True)
    Tab(browser, site, run.url)
    for selector in (".grid td input", ".action input"):
        assert [browser.run(_IS_ENTER_HANDLED, selector, code) for code in (229, 13)] == [False, True]
