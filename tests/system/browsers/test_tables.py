"""Reviewing tables in Chromium, on a real Airflow."""

from __future__ import annotations

import pytest
from dev.mysql import run_mysql
from dev.stack import NEWEST, ROOT, Stack
from tests.system.browser import ENTER, SPACE, TAB, Browser
from tests.system.conftest import Run
from tests.system.pages import link_of, log_in, page_of, walk
from tests.system.table_steps import arrive, check, enter, go

pytestmark = pytest.mark.needs("chromium", "chromedriver")


def visible_rows(browser):
    """Count the rows that are completely above the buttons, on the first screen."""
    return browser.run("""
      const limit = Math.min(innerHeight, document.querySelector('.actions').getBoundingClientRect().top);
      return [...document.querySelectorAll('.grid tbody tr')].filter(
        row => row.getBoundingClientRect().bottom <= limit).length""")


@pytest.mark.run("table_payments", run_id="january")
def test_two_approvers_correct_two_thousand_invoices_at_the_same_time(run, axe):
    """Both corrections and the exclusion reach the downstream task, with their types."""
    with Browser() as alice, Browser() as bob:
        for browser, user in ((alice, "alice"), (bob, "bob")):
            log_in(browser, run.stack, user)
            browser.open(page_of(run, "review"))
            arrive(browser, "100 of 2,000")
        assert alice.run("return document.querySelector('figure img').naturalWidth") > 0
        enter(bob, "INV-4103, Amount", "1,200.5")
        enter(bob, "Exclude INV-4106", True)
        go(bob, "Approve…", "1,999 of 2,000 rows")
        enter(bob, "why-2", "Paid in December")
        enter(alice, "INV-4101, Due", "2027-03-01")
        go(alice, "Next", "200 of 2,000")
        go(alice, "Approve…", "Check your changes")
        go(bob, "Approve 1,999 rows", "Answer saved")
        go(alice, "Approve 2,000 rows", "Your changes were kept")
        assert "cancel the approval of bob" in alice.text()
        check(alice, "table-summary", axe)
        go(alice, "Back to table", "200 of 2,000")
        go(alice, "INV-4103", "100 of 2,000")
        assert "INV-4103" in alice.run("return document.activeElement.innerText")
        run.wait_settled()
        go(alice, "All 2,000", "Total EUR")
        check(alice, "table", axe)
        assert visible_rows(alice) >= 9  # The description of the changes stands above them.
        go(alice, "Approve…", "Check your changes")
        go(alice, "Approve 1,999 rows", "Answer saved")
        run.wait_settled()
        bob.open(page_of(run, "review"))
        go(bob, "Approve…", "Confirm the approval")
        go(bob, "Approve 1,999 rows", "Answer saved")
        assert run.wait_run() == "success"
        bob.open(page_of(run, "review"))
        arrive(bob, "Excluded 1")
        check(bob, "table-closed", axe)
    count, *first = run.xcom("pay")
    assert (count, first[6][:8]) == (1999, "INV-4107")
    assert first[1].endswith("datetime.date(2027, 3, 1)")
    assert "Decimal('1200.50')" in first[3]


@pytest.mark.run("table_prices")
def test_a_link_without_javascript_keeps_a_removed_row(run, axe):
    """Excluding the removal of a row releases it."""
    with Browser() as browser:
        link = link_of(run, "review")
        browser.open(link)
        arrive(browser, "Removed 3")
        check(browser, "table-comparison", axe)
        browser.scripts(run=False)
        browser.open(link)
        browser.click("button[aria-label='Filter Number']")
        browser.press(*"inv-410", ENTER)
        browser.until("the matches", lambda: "Number contains" in browser.text())
        go(browser, "Removed 3", "3 matches")
        enter(browser, "Exclude the change to INV-4101", True)
        go(browser, "Approve…", "You approve 238 rows")
        enter(browser, "why-1", "Still open")
        go(browser, "Approve 238 rows", "Answer saved")
        assert run.wait_run() == "success"
        browser.scripts(run=True)
        browser.open(link)
        assert ("Approved by" in browser.text(), "INV-" in browser.text()) == (True, False)
        check(browser, "link-outcome", axe)
    assert run.xcom("publish") == [f"INV-{number}" for number in (*range(4103, 4340), 4101)]


@pytest.mark.full
@pytest.mark.run("table_payments")
def test_a_table_is_reviewed_with_the_keyboard_alone(run):
    """Enter searches or moves down, and never approves."""

    def submit(text, *keys):
        browser.run("window.isPrevious = true")
        browser.press(*keys, ENTER)
        arrive(browser, text)

    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.open(page_of(run, "review"))
        walk(browser, "[name=q]")
        submit("10 matches", *"inv-410")
        walk(browser, "[aria-label='INV-4100, Amount']")
        browser.press(*"5.25", ENTER)
        assert browser.run("return document.activeElement.ariaLabel") == "INV-4101, Amount"
        browser.press(TAB, SPACE)
        walk(browser, "[value=Approve]")
        submit("Check your changes")
        walk(browser, "#why-2")
        browser.press(*"Duplicate", ENTER)
        walk(browser, "[value=Approve]")
        submit("You approved")  # The confirmation goes when the page reloads itself.
        run.wait_settled()
        browser.open(page_of(run, "review"))
        changes = browser.find(".timeline details").get_attribute("textContent")
        assert "INV-4101 excluded: Duplicate" in changes
        assert "→ 5.25" in changes
        walk(browser, "[href='#after-rows']")
        browser.press(ENTER, TAB)
        assert browser.run("return document.activeElement.value") == "Approve"


@pytest.mark.full
@pytest.mark.run("table_without_key")
def test_sixty_rows_without_a_key_fit_a_few_screens(run, axe):
    """The corrections and the earlier stage are on the first screen. The buttons follow the form."""

    def look(name, selector):
        check(browser, name, axe)
        assert browser.run("return document.documentElement.scrollHeight") < 2_500
        bottom = "return document.querySelector(arguments[0]).getBoundingClientRect().bottom"
        assert browser.run(bottom, selector) <= 900

    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.open(page_of(run, "review"))
        enter(browser, "Invoices, row 37, Amount", "125050")
        enter(browser, "Remove Invoices, row 3", True)
        go(browser, "Approve", "Check your changes")
        check(browser, "rows-summary", axe)
        go(browser, "Approve", "Answer saved")
        run.wait_settled()
        log_in(browser, run.stack, "bob")
        browser.open(page_of(run, "review"))
        look("rows", ".corrections")
        go(browser, "Approve", "Answer saved")
        run.stack.until("stage two", lambda: run.states().get("second_stage") == run.stack.suspended_state)
        browser.open(page_of(run, "second_stage"))
        look("rows-second-stage", ".stages")


@pytest.mark.full
def test_a_table_on_mysql():
    """With the documented setting, 2,000 rows are corrected, and asked anew after a clear."""
    dags = ROOT / "tests" / "system" / "dags"
    with (
        run_mysql("--sort-buffer-size=16M") as url,
        Stack(NEWEST, dags, dag_files=["tables.py"], database=url, auth_manager="fab") as stack,
    ):
        run = Run(stack, "table_payments", stack.trigger("table_payments"))
        patch = {"row_changes": {"INV-4100": {"amount": "7"}}, "excluded_rows": {"INV-4101": "Счёт 👍"}}
        for user, values in (("alice", patch), ("bob", {})):
            run.wait_settled()
            assert "of 2,000" in stack.client(user).get(page_of(run, "review")).text
            assert run.answer("review", "Approve", values, user=user).status_code == 200
        assert run.wait_run() == "success"
        assert (run.xcom("pay")[0], "Decimal('7.00')" in run.xcom("pay")[1]) == (1999, True)
        assert "Счёт 👍" in stack.client().get(page_of(run, "review")).text
        assert stack.client().get("/handoff/history/export").content.startswith(b"PK")
        run.clear(["review", "pay"])
        run.wait_tasks({"review": stack.suspended_state})
        assert "all 2,000 rows" in stack.client("alice").get(page_of(run, "review")).text


@pytest.mark.run("table_payments")
def test_table_in_the_airflow_ui_moves_to_a_row_and_warns_if_storage_is_blocked(run):
    """Browsers ignore autofocus and beforeunload in Airflow's frame."""

    def in_frame(script):
        return browser.run(f"const page = document.querySelector('iframe')?.contentDocument; {script}")

    def wait_for(selector):
        script = f'return page?.readyState === "complete" && Boolean(page.querySelector("{selector}"))'
        browser.until(selector, lambda: in_frame(script), timeout=120)

    def click(selector, page="page"):
        wait_for(selector if page == "page" else "body")
        # A dialog would block the script.
        in_frame(f'const e = {page}.querySelector("{selector}"); e.focus(); setTimeout(() => e.click())')

    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.block_storage("/handoff/answer")
        browser.open(f"{run.stack.url}/plugin/handoff")
        wait_for("[name=text]")
        browser.run("frames[0].location = arguments[0]", page_of(run, "review"))
        click("[aria-label='Exclude INV-4190']")
        assert "reloaded this page" not in in_frame("return page.body.innerText")
        click("[value=Approve]")
        wait_for("[value='row:INV-4190']")
        browser.run("history.back()")
        wait_for(".warning:focus")
        assert "reloaded this page" in in_frame("return page.activeElement.innerText")
        assert in_frame("return page.activeElement.getBoundingClientRect().top") >= 0

        click("[aria-label='Exclude INV-4190']")
        click("[value=Approve]")
        click("[value='row:INV-4190']")
        wait_for("tr:focus")
        assert in_frame("return page.activeElement.innerText").strip().startswith("INV-4190")

        for link in (("nav.steps a",), ("a[href$='/dags']", "document")):
            click(*link)
            assert "not sent yet" in browser.answer_dialog(accept=False)
            assert in_frame("return page.querySelector('tr.excluded').innerText").count("INV-4190")
        click("nav.steps a")
        browser.answer_dialog(accept=True)
        wait_for("[name=text]")
        click("a[href$='/dags']", "document")
        browser.until("list of Dags", lambda: browser.url.endswith("/dags"))


@pytest.mark.run("table_payments")
def test_back_button_does_not_move_values_to_other_rows(run):
    """Browsers restore controls by their position, but going back loads the first page of rows."""
    changed = """return [...document.querySelectorAll('.grid input')].filter(
      one => one.checked || one.value !== one.defaultValue).map(one => one.ariaLabel)"""
    with Browser() as browser:
        log_in(browser, run.stack, "alice")
        browser.open(page_of(run, "review"))
        arrive(browser, "100 of 2,000")
        go(browser, "Next", "200 of 2,000")
        enter(browser, "Exclude INV-4205", True)
        go(browser, "Approve…", "1,999 of 2,000 rows")
        browser.run("window.isPrevious = true; history.back()")
        arrive(browser, "were restored")
        assert browser.run(changed) == []
        go(browser, "Excluded 1", "INV-4205")
