"""A batch with rejections, a timeout and a report, of which one item is approved after the run has ended."""

from __future__ import annotations

import pytest
from tests.system.browser import Browser
from tests.system.pages import keep, log_in, page_of

REJECTED = (0, 7, 12)
UNAPPROVED = ["INV-0", "INV-7", "INV-12", "INV-29"]


def answer(run, index, option):
    """Answer an item as soon as it asks."""
    stack = run.stack
    stack.wait_tasks(run.dag_id, run.run_id, {("settle.review", index): stack.suspended_state}, timeout=900)
    stack.retry_while_delayed(
        lambda: stack.answer(run.dag_id, run.run_id, "settle.review", option, map_index=index)
    ).raise_for_status()


def list_payments(run):
    """Return the try number of each successful payment, by map index."""
    instances = run.stack.task_instances(run.dag_id, run.run_id)
    payments = (ti for ti in instances if (ti["task_id"], ti["state"]) == ("settle.pay", "success"))
    return {ti["map_index"]: ti["try_number"] for ti in payments}


@pytest.mark.compat
@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("batch_journey")
def test_rejected_item_is_asked_again_on_its_page(run):
    """No other item is paid again, and the report is repeated because the user selects it."""
    stack = run.stack
    for index in range(29):
        answer(run, index, "Reject" if index in REJECTED else "Approve")
    assert stack.wait_run(run.dag_id, run.run_id, timeout=900) == "success"
    assert stack.xcom(run.dag_id, run.run_id, "report") == UNAPPROVED
    paid = list_payments(run)
    assert paid == {index: 1 for index in range(29) if index not in REJECTED}
    with Browser() as browser:
        log_in(browser, stack)
        browser.open(f"{page_of(run, 'settle.review')}&map_index=7")
        keep(browser, "ask-again-closed")
        browser.click("a[href*='/ask-again?']")
        browser.until("the preview", lambda: "can then run" in browser.text())
        keep(browser, "ask-again-preview")
        browser.click("input[name=rerun]")
        browser.click("button[name=confirm]")
        browser.until("the selection", lambda: "Nothing has run yet" in browser.text())
        keep(browser, "ask-again-selection")
        browser.click("button[name=confirm]")
        browser.until("the confirmation", lambda: "Asked again" in browser.text())
        keep(browser, "ask-again-sent")
        browser.until("the new request", lambda: browser.run("return !!document.forms.answer"), timeout=300)
        keep(browser, "ask-again-open")
    answer(run, 7, "Approve")
    stack.wait_tasks(run.dag_id, run.run_id, {"report": "success", "done": "success"}, timeout=300)
    assert list_payments(run).keys() == {*paid, 7}
    assert {index: list_payments(run)[index] for index in paid} == paid
    assert stack.xcom(run.dag_id, run.run_id, "settle.pay", map_index=7) == "INV-7"
    assert stack.xcom(run.dag_id, run.run_id, "report") == ["INV-0", "INV-12", "INV-29"]
