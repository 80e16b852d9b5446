"""Every page in a browser, on desktop, on a phone and in dark mode.

Screenshots are saved in ``.shots``, or in ``HANDOFF_SHOTS`` if it is set.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from dev.stack import ROOT
from tests.system.browser import DOWN, ENTER, SPACE, TAB, Browser
from tests.system.pages import EVIL, faults, keep, walk

pytestmark = pytest.mark.needs("chromium", "chromedriver")


@pytest.fixture(scope="module")
def gallery(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """The API server application with prepared requests."""
    home = tmp_path_factory.mktemp("gallery")
    environment = {**os.environ, "AIRFLOW_HOME": str(home), "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "tests.system.gallery"]
    with (
        (home / "log").open("w") as log,
        subprocess.Popen(
            command,
            cwd=ROOT,
            env=environment,
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
        ) as server,
    ):
        assert server.stdout is not None
        ready_line = next((line for line in server.stdout if line.startswith('{"url"')), "")
        assert ready_line, (home / "log").read_text()[-3000:]
        yield json.loads(ready_line)
        server.terminate()


@pytest.fixture(scope="module")
def browser(gallery: dict[str, Any]) -> Iterator[Browser]:
    """Ada's browser, in Tokyo."""
    with Browser() as running:
        running.live_in("Asia/Tokyo")
        running.open(f"{gallery['url']}/api/v2/version")
        running.cookie("_token", gallery["tokens"]["admin"])
        yield running


def press(browser: Browser, label: str, **typed: str) -> None:
    """Fill in controls by their names, and press the button with a label."""
    browser.run(
        """
      const form = document.querySelector('form[data-once]');
      for (const [name, value] of Object.entries(arguments[1]))
        form.querySelector(`[name="${name}"]`).value = value;
      [...form.querySelectorAll('button:not([hidden])')].find(e => e.innerText === arguments[0]).click()""",
        label,
        typed,
    )


def test_every_page_is_fit_to_be_seen(gallery: dict[str, Any], browser: Browser, axe: str) -> None:
    """No page overflows on a phone or has a serious accessibility violation."""
    found = {}

    def look(name: str, address: str = "", shown: str = "") -> None:
        if address:
            browser.open(address)
        browser.until(name, lambda: shown in browser.text())
        keep(browser, f"gallery-{name}")
        if wrong := faults(browser, axe):
            found[name] = wrong

    answer, url = gallery["answer"], gallery["url"]
    look("form", f"{answer}publish", "Publish the quarterly report?")
    look("invoice", f"{answer}supplier", "Unit price")
    look("right-to-left", f"{answer}arabic", "EUR")
    assert browser.run("return getComputedStyle(document.querySelector('h1')).direction") == "rtl"
    look("held", f"{answer}just_asked", "may take up to")
    look("long", f"{answer}role", "Select one or more")
    look("votes", f"{answer}vault", "Waiting for Ada Lovelace or Bob.")
    look("not-for-me", f"{answer}others", "assigned to Alice")
    look("failed", f"{answer}failed", "no longer open")
    look("approval-link", gallery["approval_link"], "office chairs")
    look("link", gallery["link"], "Link for Ada Lovelace")
    press(browser, "Publish", **{"field-0": "Third quarter", "field-2": "0", "comment": "Looks good"})
    look("refused", shown="Copies: 0 is less than the minimum of 1")
    look("no-link", f"{url}/handoff/link?token=x", "incomplete")
    assert browser.url == f"{url}/handoff/link", "not even a token that is none stays in the address bar"
    look("inbox", f"{url}/handoff/inbox?view=all&dag=monthly&order=deadline", "Open the vault?")
    browser.resize(360, 640)
    browser.run("document.documentElement.style.scrollbarWidth = 'none'")  # It takes no space on a phone.
    fourth_subject = "document.querySelector('.list').rows[4].querySelector('p')"
    assert browser.run(f"return {fourth_subject}.getBoundingClientRect().bottom") <= 640
    look("asked", f"{url}/handoff/inbox?view=asked", "Waiting for Ada Lovelace")
    browser.open(gallery["yearly"])
    browser.run("for (const one of document.querySelectorAll('details')) one.open = true")
    look("all-open", shown="stops what depends on it")
    look("inbox-empty", f"{url}/handoff/inbox?text=nothing", "No requests match")
    browser.open(f"{url}/handoff/inbox?view=all&dag=monthly&per_page=50")
    number = browser.run("""
      const boxes = [...document.querySelectorAll('input[name=request]:enabled')].filter(
        e => !e.closest('tr').querySelector('a[href*=just_asked]'));
      for (const box of boxes) box.click();
      return boxes.length""")
    look("selected", shown="Review individually")
    press(browser, f"Apply to {number} selected", option="Approve")
    look("batch", shown="You approved")
    look("answered", f"{answer}vault", "Approved by")
    look("history", f"{url}/handoff/history", "Open the vault?")
    look("out-of-office", f"{url}/handoff/out-of-office", "Delegate your requests")
    assert not found, json.dumps(found, indent=1)


def test_back_button_selects_only_the_same_request(gallery: dict[str, Any], browser: Browser) -> None:
    """Browsers restore checkboxes by their position, where the list may now have another request."""
    browser.open(f"{gallery['url']}/handoff/inbox?view=all")
    value = browser.run(
        "const box = document.querySelector('[name=request]:enabled'); box.click(); return box.value"
    )
    browser.open(f"{gallery['url']}/handoff/history")
    browser.run("history.back()")
    script = "return location.pathname.endsWith('/inbox') && document.readyState === 'complete'"
    browser.until("inbox", lambda: browser.run(script))
    assert browser.run(
        "return [...document.querySelectorAll('[name=request]:checked')].map(box => box.value)"
    ) == [value]
    browser.run("sessionStorage.clear()")


def test_link_page_survives_a_reload(gallery: dict[str, Any], browser: Browser) -> None:
    """The token is not in the URL, but the tab remembers it."""
    browser.open(gallery["link"])
    browser.until("the clean URL", lambda: "token" not in browser.url)
    browser.reload()
    browser.until("the request", lambda: "Publish the quarterly report?" in browser.text())
    assert "token" not in browser.url


def test_times_are_those_of_the_reader(gallery: dict[str, Any], browser: Browser) -> None:
    """Deadlines and time fields use the browser's time zone."""
    browser.open(gallery["yearly"])
    assert browser.run("return document.querySelector('.facts time').textContent").endswith("JST")
    assert browser.run("return document.querySelector('[name=field-4]').value") == "2026-07-02T19:00"
    office = '"Office 3"'
    press(browser, "Hold back", **{"field-2": "7", "field-7": office})
    browser.until("the thanks", lambda: "Answer saved" in browser.text())
    assert "Jul 2, 2026, 7:00 PM JST" in " ".join(browser.text().split())
    assert "Embargo until:" not in browser.text(), "an untouched time is not a correction"


def test_keys_alone_answer_without_any_script(gallery: dict[str, Any], browser: Browser) -> None:
    """The request page and inbox work by keyboard without JavaScript, with visible focus."""
    browser.scripts(run=False)
    try:
        browser.open(gallery["quarterly"])
        walk(browser, "[name=field-0]")
        browser.press(*"Third quarter")
        walk(browser, "[name=field-2]")
        browser.press("2", "0")
        walk(browser, "[name=field-7][type=radio], select[name=field-7]")
        browser.press(DOWN)
        walk(browser, "details.aside summary")  # The form has a text field, so the comment is collapsed.
        browser.press(ENTER)
        walk(browser, "[name=comment]")
        browser.press(*"By keys")
        walk(browser, "button[name=option][value=Publish]")
        browser.press(ENTER)
        browser.until("the thanks", lambda: "Answer saved" in browser.text())
        browser.open(f"{gallery['answer']}supplier")
        walk(browser, "button[name=add]")
        browser.press(ENTER)
        browser.until("the new row", lambda: browser.run("return document.activeElement.matches('tr')"))
        browser.press(TAB, *"Cable", TAB, "2", TAB, *"4.5")
        walk(browser, "button[value=Approve]")
        browser.press(ENTER)
        browser.until("the correction", lambda: "Cable, Quantity: 2, Unit price: 4.50" in browser.text())
        browser.open(f"{gallery['url']}/handoff/inbox?view=all&dag=monthly")
        walk(browser, "input[name=request]")
        browser.press(SPACE)
        walk(browser, "select[name=option]")
        walk(browser, ".batch button")
    finally:
        browser.scripts(run=True)


def test_scripts_are_inert_on_every_page_without_the_policy(gallery: dict[str, Any]) -> None:
    """The scripts are in the subject, body, options, fields, values, comments and respondents' names."""
    with Browser() as alone:
        alone.ignore_policies()
        alone.open(f"{gallery['url']}/api/v2/version")
        alone.cookie("_token", gallery["tokens"]["admin"])

        def inert(address: str, times: int) -> None:
            alone.open(address)
            assert alone.text().count("<script>window.evil=1</script>") >= times, "shown as text"
            assert alone.run("return window.evil") is None
            assert alone.run("return document.querySelectorAll('main script, main img').length") == 0

        # Subject, body, who may answer, the vote with its name and comment, the field, an option.
        inert(gallery["evil"], 8)
        press(alone, "Approve", comment=EVIL)
        alone.until("the thanks", lambda: "Answer saved" in alone.text())
        # What was answered, with its comment and the field's value.
        inert(gallery["evil"], 5)
        inert(f"{gallery['url']}/handoff/history", 1)
        inert(f"{gallery['url']}/handoff/inbox?view=all", 0)
