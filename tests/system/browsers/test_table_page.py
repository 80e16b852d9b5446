"""Filters, actions on all matches, unsent changes and downloads, in Chromium on a real Airflow."""

from __future__ import annotations

import io
import json
from datetime import date
from decimal import Decimal

import pytest
from dev.samples import supplier_invoices
from tests.system.browser import Browser
from tests.system.pages import log_in, page_of
from tests.system.table_steps import arrive, check, enter, go
from tests.unit.spreadsheets import read_sheets, records

pytestmark = pytest.mark.needs("chromium", "chromedriver")
CURRENCIES = ("CHF", "EUR", "USD")


class User:
    """Uses the mouse and the keyboard, and counts both."""

    def __init__(self, browser):
        self.browser = browser
        self.clicks = 0
        self.typed = 0

    def click(self, selector, then=None):
        """Click. With *then*, wait for the next page to show this text."""
        self.clicks += 1
        self.browser.run("window.isPrevious = true")
        self.browser.click(selector)
        if then:
            arrive(self.browser, then)

    def type(self, text):
        """Type into the control that has the focus."""
        self.typed += 1
        self.browser.press(*text)


def totals(rows):
    """Return the sum of each currency, as pages format it."""
    return [f"{sum(row.amount for row in rows if row.currency == code):,}" for code in CURRENCIES]


def stored(browser):
    """Return the drafts in the browser's storage."""
    script = "return Object.entries(localStorage).filter(([key]) => key.startsWith('handoff-draft:'))"
    return [json.loads(value) for _, value in browser.run(script)]


def after(browser, script, text):
    """Run a script that leaves the page, and wait for the next one."""
    browser.run(f"window.isPrevious = true; {script}")
    arrive(browser, text)


@pytest.mark.full
@pytest.mark.run("table_large")
def test_twenty_thousand_invoices_take_a_few_clicks(run, axe):
    """The summary, the downstream task and the export agree."""
    rows = supplier_invoices.build_invoices(20_000)
    large = [row for row in rows if row.amount > 10_000]
    disputed = [row for row in rows if row.supplier == "Müller Logistik GmbH"]
    moved = [row for row in rows if row.due == date(2027, 1, 29)]
    kept = [row for row in rows if row.supplier != "Müller Logistik GmbH"]
    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.resize(1440, 900)
        browser.open(page_of(run, "review"))
        arrive(browser, "20,000 rows")
        find, exclude, move = User(browser), User(browser), User(browser)

        find.click("button[aria-label='Filter Amount']")
        find.type("10,000")
        check(browser, "table-filter", axe)
        find.click(":popover-open [value=apply]", f"{len(large)} matches")
        assert all(total in browser.text() for total in totals(large))
        check(browser, "table-matches", axe)

        exclude.click(".chip", "20,000 rows")
        exclude.click("button[aria-label='Filter Supplier']")
        exclude.type("muller logistik gmbh")
        exclude.click(":popover-open [value=apply]", f"{len(disputed)} matches")
        exclude.click("[popovertarget=change-all]")
        exclude.type("In dispute")
        check(browser, "table-actions", axe)
        exclude.click("[value=exclude]", f"Excluded {len(disputed)} rows")
        check(browser, "table-excluded", axe)

        User(browser).click(".chip", "20,000 rows")
        move.click("button[aria-label='Filter Due']")
        move.type("01292027")
        move.click(":popover-open [value=apply]", f"{len(moved)} matches")
        move.click("[popovertarget=change-all]")
        move.click("label[for=set-5]")
        move.type("06152027")
        move.click("[value='set:5']", f"Set Due to Jun 15, 2027 in {len(moved)} rows")
        assert [(one.clicks, one.typed) for one in (find, exclude, move)] == [(2, 1), (5, 2), (5, 2)]

        go(browser, "Approve…", "Check your changes")
        assert all(total in browser.text() for total in (*totals(rows), *totals(kept), *totals(disputed)))
        assert browser.run("return document.documentElement.scrollHeight") <= 900
        check(browser, "table-summary-groups", axe)
        go(browser, f"Approve {len(kept):,} rows", "You approved")
        assert stored(browser) == []
    assert run.wait_run() == "success"
    assert run.xcom("totals") == [len(kept), sum(row in kept for row in moved), *totals(kept)]
    export = run.stack.client().get("/handoff/history/export", params={"run_id": run.run_id}, timeout=300)
    exported = records(read_sheets(io.BytesIO(export.content))["Released rows"])
    sums = [
        sum(Decimal(str(one["amount"])) for one in exported if one["currency"] == code) for code in CURRENCIES
    ]
    assert (len(exported), [f"{one:,.2f}" for one in sums]) == (len(kept), totals(kept))


@pytest.mark.run("table_payments")
def test_unsent_changes_survive_back_a_reload_and_a_closed_tab(run):
    """Another user of the same browser does not get them, and they go when they are sent or expire."""
    url = page_of(run, "review")
    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.open(f"{run.stack.url}/handoff/inbox")
        browser.open(url)
        enter(browser, "INV-4100, Amount", "1.00")
        go(browser, "Next", "200 of 2,000")
        enter(browser, "Exclude INV-4205", True)
        after(browser, "history.back()", "2 changes")
        assert "Your unsent changes were restored" in browser.text()
        after(browser, "history.back()", "For me")
        after(browser, "history.forward()", "2 changes")
        enter(browser, "INV-4101, Due", "2027-03-01")
        after(browser, "location.reload()", "3 changes")
        go(browser, "Approve…", "1,999 of 2,000 rows")
        enter(browser, "why-3", "Paid in December")
        browser.close_tab()

        log_in(browser, run.stack, "bob")
        browser.open(url)
        arrive(browser, "You approve all 2,000 rows")
        assert "restored" not in browser.text()
        enter(browser, "INV-4102, Amount", "2.00")
        assert "Rossi" not in json.dumps(stored(browser))

        log_in(browser, run.stack, "alice")
        browser.open(url)
        arrive(browser, "3 changes")
        assert run.hitl()[0]["response_received"] is False
        go(browser, "Approve…", "1,999 of 2,000 rows")
        go(browser, "Approve 1,999 rows", "You approved")
        (bobs,) = stored(browser)
        assert bobs["saved"]["cells"] == {"INV-4102": {"amount": ["2.00"]}}
        run.wait_settled()

        browser.run("localStorage.setItem('handoff-draft:old', JSON.stringify({expires: Date.now() - 1}))")
        browser.open(url)
        browser.click(".timeline summary")
        assert "INV-4205 excluded: Paid in December" in browser.text()
        assert stored(browser) == [bobs]
        assert run.answer("review", "Approve", user="bob").status_code == 200
        assert run.wait_run() == "success"
        browser.open(url)
        assert stored(browser) == []


@pytest.mark.journey
@pytest.mark.compat
@pytest.mark.run("table_payments")
def test_downloads_and_unsent_changes_in_airflows_frame(run):
    """Older versions of Airflow do not allow downloads in the frame."""
    handoff = f"{run.stack.url}/handoff"
    with Browser() as browser:

        def open_in_frame(url, text):
            browser.open(f"{run.stack.url}/plugin/handoff")
            loaded = "return frames[0]?.document.querySelector('[name=text]') != null"
            browser.until("the inbox", lambda: browser.run(loaded), timeout=120)
            browser.enter_frame()
            after(browser, f"location = {json.dumps(url)}", text)

        log_in(browser, run.stack, "alice")
        open_in_frame(page_of(run, "review"), "100 of 2,000")
        browser.click("[aria-label='Download bank-statement.pdf']")
        assert browser.downloaded("bank-statement.pdf").startswith(b"%PDF")
        enter(browser, "INV-4100, Amount", "1.00")
        enter(browser, "q", "inv-410")
        go(browser, "Search", "10 matches")
        browser.click("[value=rows]")
        assert browser.downloaded("review-matches.csv").count(b"INV-") == 10
        browser.click("[value='rows.xlsx']")
        (sheet,) = read_sheets(io.BytesIO(browser.downloaded("review-matches.xlsx"))).values()
        assert records(sheet)[0]["Amount"] == 1
        enter(browser, "Exclude INV-4101", True)
        after(browser, "history.back()", "2 changes")

        open_in_frame(page_of(run, "review"), "2 changes")
        go(browser, "Discard them", "You approve all")
        assert stored(browser) == []
        assert run.answer("review", "Reject", user="alice").status_code == 200
        run.wait_run()
        open_in_frame(f"{handoff}/history", "Export")
        browser.click(".export")
        assert browser.downloaded("decisions-*.xlsx").startswith(b"PK")
        open_in_frame(page_of(run, "review").replace("/answer?", "/record?"), "amounts.png")
        browser.run("[...document.links].find(link => link.innerText === 'amounts.png').id = 'plot'")
        browser.click("#plot")
        assert browser.downloaded("amounts.png").startswith(b"\x89PNG")
        assert "/plugin/handoff" in browser.url
