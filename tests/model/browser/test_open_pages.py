"""An open page has the message and the status of a new one, and never gets another question unnoticed."""

from __future__ import annotations

import contextlib

import pytest
from pydantic import BaseModel, field_validator
from selenium.common.exceptions import WebDriverException
from tests.model.browser.tab import Tab
from tests.model.reviews import Review, link
from tests.model.uploading import Store

from airflow_handoff.decorators import Question

APPROVE = "#answer button[value=Approve]"
OFFER = "#request-changed:not([hidden])"
LETTER = "\n\n".join(f"Paragraph {number} says that the delivery is late, and why." for number in range(12))
# Returning to a tab polls at once.
SHOW_TAB = "document.dispatchEvent(new Event('visibilitychange'))"
READ_BOTH_PAGES = """
  const [url, done] = arguments;
  const selectors = ['.messages > [data-message]', '.status[data-status], .checklist'];
  const read = (page) => selectors.map((selector) => {
    const element = page.querySelector(selector);
    return element ? `${element.className}: ${element.textContent}`.replace(/\\s+/g, ' ').trim() : '';
  });
  fetch(url, {headers: {'Handoff-Poll': 'any'}}).then((response) => response.text()).then((text) => {
    const isSettled = !('reloading' in document.documentElement.dataset) && !document.getAnimations().length;
    done(isSettled && [read(document), read(new DOMParser().parseFromString(text, 'text/html'))]);
  })"""


class Invoice(BaseModel):
    """A result whose validator only the task can run."""

    total: int

    @field_validator("total")
    @classmethod
    def check_budget(cls, total):
        """Refuse a large total."""
        if total > 5000:
            raise ValueError("the budget is 5,000 EUR")
        return total


def read_current(tab):
    """Wait until a tab has the message and the status of a new page, and return them as one text."""

    def read_if_equal():
        with contextlib.suppress(WebDriverException):  # The page can be replaced during the script.
            tab.browser.run(SHOW_TAB)
            pages = tab.browser.run_async(READ_BOTH_PAGES, tab.url)
            return pages and pages[0] == pages[1] and " | ".join(pages[0])

    text = tab.browser.until("the message and the status of a new page", read_if_equal)
    assert len(tab.read_texts(".notice:not([hidden], #request-changed)")) <= 1
    return text


def review_invoice(airflow, **arguments):
    return Review(airflow, Invoice(total=1234), Invoice, edit=True, **arguments)


def test_after_a_refusal_and_a_colleagues_vote_correction_and_rejection(airflow, site, browser):
    run = review_invoice(airflow, assigned_users=["ada", "bob", "cleo"], required_approvals=3)
    tab = Tab(browser, site, run.url)

    def send_total(text):
        tab.type("#field-0", text)
        tab.submit(APPROVE)
        tab.submit(APPROVE)
        with site.lock:
            airflow.advance(run.dag_id)

    send_total("9000")
    refusal = "Your answer was not accepted. Your input is kept below. Total: The budget is 5,000 EUR."
    assert refusal in read_current(tab)
    tab.open()  # The browser restores its copy of the input.
    assert refusal in read_current(tab)
    assert ("were restored" in browser.text(), "field 'total'" in browser.text()) == (False, False)

    send_total("1284")
    browser.until("counted vote", lambda: browser.run(SHOW_TAB) or "You changed Total" in browser.text())
    with site.lock:
        run.approve("bob")
    assert "Your part is done. Waiting for Cleo Example, 2 of 3" in read_current(tab)
    assert not tab.has(OFFER)

    with site.lock:
        run.approve("cleo", total=1300)
    assert "Your answer is needed again. Cleo Example changed your 1284 to 1300 (Total)." in read_current(tab)
    assert (tab.read_value("#field-0"), "Next for you" in browser.text()) == ("1284", False)
    tab.submit(f"{OFFER} a")
    assert "Cleo Example changed Total: 1284 → 1300" in browser.text()

    tab.submit(APPROVE)
    with site.lock:
        airflow.advance(run.dag_id)
        run.send("bob", "Reject")
    assert read_current(tab).startswith("notice bad: Rejected by Bob Example. You approved this.")


@pytest.mark.parametrize("by_link", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_user_who_is_answering_keeps_her_input_and_her_question(airflow, site, browser, by_link):
    users = ["ada", "bob", "cleo"]
    run = review_invoice(airflow, assigned_users=users, required_approvals=3, signed_links=by_link)
    tab = Tab(browser, site, link(run, "ada").removeprefix("http://testserver") if by_link else run.url)
    tab.type("#comment", "Checked")
    with site.lock:
        run.approve("bob")
    assert "Bob Example" in read_current(tab)
    assert not tab.has(OFFER)
    with site.lock:
        run.approve("cleo", total=1300)
    if not by_link:
        read_current(tab)
    browser.until("offer", lambda: browser.run(SHOW_TAB) or tab.has(OFFER))
    assert (tab.read_value("#field-0"), tab.read_value("#comment")) == ("1234", "Checked")
    tab.click(APPROVE)
    browser.until("refusal", lambda: "Your answer was not saved" in browser.text())


def test_after_a_new_round(airflow, site, browser):
    def revise(context, comment, review):
        return Question(result="\n\n".join(["Dear Eva,", review.result, *LETTER.upper().split()]))

    run = Review(airflow, LETTER, edit=True, revise=revise)
    tab = Tab(browser, site, run.url)
    tab.type("#field-0", "We are sorry.")
    tab.type("#comment", "Shorter")
    tab.submit("#answer button[value=Reject]")
    tab.submit("#answer button[value=Reject]")
    assert "The next draft is being prepared." in browser.text()
    assert not tab.has(".decision")
    with site.lock:
        airflow.advance(run.dag_id)
    assert read_current(tab).startswith("notice neutral: The new draft is here. |")
    assert ("Answer saved" in browser.text(), "may lack" in browser.text()) == (False, False)
    assert browser.find("#field-0").rect["y"] < 500


@pytest.mark.parametrize("comment", ["", pytest.param("Checked", marks=pytest.mark.full)])
def test_after_an_outage(airflow, site, browser, tmp_path, monkeypatch, comment):
    store = Store(tmp_path, monkeypatch)
    run = Review(airflow, Question(result="Pay", attachments={"scan.txt": b"Scan " * 300_000}))
    tab = Tab(browser, site, run.url)
    tab.type("#comment", comment)
    store.is_down = True
    tab.submit(APPROVE)
    assert "Your answer was not saved. You cannot approve now, because" in read_current(tab)
    assert not [text for text in ("storage", "tried to answer") if text in browser.text()]
    store.is_down = False
    assert "Your answer was not saved. Check the request, and answer again. |" in read_current(tab)
    if comment:
        tab.submit(f"{OFFER} button")
    assert (tab.read_value("#comment"), "tried to answer" in browser.text()) == (comment, False)
    tab.submit(APPROVE)
    assert "Answer saved" in browser.text()
