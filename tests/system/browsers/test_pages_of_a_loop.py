"""The Answer button and the Dag run note on Airflow 3.4."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from tests.system.browser import Browser
from tests.system.pages import log_in

#: Where the buttons on the page of a run lead to.
BUTTONS = """
  return [...document.querySelectorAll('a[aria-label=Answer]')].map(button => button.href)"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """A Chromium for both tests."""
    with Browser() as running:
        yield running


def buttons(browser: Browser, run: Any, wanted: str) -> list[str]:
    """Open the page of a run, and wait until one of its buttons leads to *wanted*."""
    browser.open(f"{run.stack.url}/dags/{run.dag_id}/runs/{run.run_id}")

    def found() -> list[str] | None:
        links: list[str] = browser.run(BUTTONS)
        return links if any(link.endswith(wanted) for link in links) else None

    return browser.until(f"button to {wanted}", found)


@pytest.mark.since("3.4")
@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("revise_until_accepted")
def test_a_draft_is_revised_until_it_is_accepted(run: Any, browser: Browser) -> None:
    """Only the waiting iteration has a button, and existing notes are preserved."""
    assert run.stack.client().patch(run.api, json={"note": "For *Mona*"}).status_code == 200
    log_in(browser, run.stack)
    for number, (option, changed) in enumerate([("Revise", "nothing yet"), ("Accept", "shorter")], 1):
        (link,) = buttons(browser, run, f"&region_index={number}")
        browser.open(link)
        assert f"Draft {number}. Changed: {changed}" in browser.text()
        answer = """
          document.querySelector('textarea').value = 'shorter';
          document.querySelector(`button[name=option][value=${arguments[0]}]`).click()"""
        browser.run(answer, option)
        browser.until("the thanks", lambda: "Answer saved" in browser.text())
    assert run.wait_run() == "success"
    noted = ["For *Mona*", "revise.review: Revise by admin", "revise.review: Accept by admin"]
    assert run.stack.run(run.dag_id, run.run_id)["note"].split("\n\n") == noted


@pytest.mark.since("3.4")
@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("links_pages")
def test_each_instance_of_a_mapped_task_has_its_button(run: Any, browser: Browser) -> None:
    """Outside of loops no iteration is named."""
    log_in(browser, run.stack)
    links = buttons(browser, run, "&task_id=each.ask&map_index=1")
    asked = {link.partition("&task_id=")[2] for link in links}
    assert asked == {"each.ask&map_index=0", "each.ask&map_index=1", "group.ask&map_index=-1"}
    browser.open(next(link for link in links if link.endswith("map_index=1")))
    assert "Mapped 1?" in browser.text()
