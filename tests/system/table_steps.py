"""Steps on a table page in a browser."""

from __future__ import annotations

from tests.system.browser import press
from tests.system.pages import faults, keep


def enter(browser, label, value):
    """Type into the control with this name, or click it."""
    script = """
      const control = [...document.querySelectorAll('input, textarea')].find(
        one => [one.ariaLabel, one.name].includes(arguments[0]));
      if (arguments[1] === true) return control.click();
      control.value = arguments[1];
      control.dispatchEvent(new Event('input', {bubbles: true}))"""
    browser.run(script, label, value)


def go(browser, button, text):
    """Press a button, and wait for the next page to show *text*."""
    browser.run("window.isPrevious = true")
    press(browser, button)
    arrive(browser, text)


def arrive(browser, text):
    """Wait until a page after the marked one has loaded and shows *text*."""
    loaded = "return !window.isPrevious && document.readyState === 'complete'"
    browser.until(text, lambda: browser.run(loaded) and text in browser.text(), timeout=120)


def check(browser, name, axe):
    """Take screenshots, and expect no accessibility violation of any impact."""
    keep(browser, name, height=900)
    assert faults(browser, axe, minor=True) == []
