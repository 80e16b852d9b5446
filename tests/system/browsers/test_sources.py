"""The examples show a result beside its source, in Chromium on a real Airflow."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from dev.stack import NEWEST, ROOT, Stack
from tests.system.browser import Browser
from tests.system.pages import SHOTS, faults, keep, log_in, page_of

pytestmark = pytest.mark.needs("chromium", "chromedriver")


@pytest.fixture(scope="module")
def examples():
    """An Airflow with both examples."""
    files = ("support_reply.py", "invoice_extraction.py")
    with Stack(NEWEST, ROOT / "example_dags", database="postgresql", dag_files=files) as stack:
        yield stack


def start_run(stack, dag_id):
    """Trigger a Dag."""
    return SimpleNamespace(stack=stack, dag_id=dag_id, run_id=stack.trigger(dag_id))


def check_page(browser, axe, name, size):
    """Check the layout and the accessibility, and save the screenshot ``docs/images/NAME.png``."""
    keep(browser, name, height=900)
    assert faults(browser, axe, minor=True) == []
    browser.resize(*size)
    form = browser.find(".decision").rect
    assert form["x"] + form["width"] < browser.find(".pane").rect["x"]
    browser.driver.save_screenshot(SHOTS / f"{name}.png")


def test_a_corrected_draft_stands_beside_the_complaint(examples, axe):
    """Markdown would turn the customer's calculation into 2153."""
    run = start_run(examples, "support_reply")
    waiting = {"reply": examples.suspended_state}
    examples.wait_tasks(run.dag_id, run.run_id, waiting, timeout=300)
    with Browser() as browser:
        log_in(browser, examples, "bob")
        browser.open(page_of(run, "reply"))
        values = {"value": browser.find("#answer textarea").get_property("value").replace("30 EUR", "90 EUR")}
        examples.answer(run.dag_id, run.run_id, "reply", "Approve", values, user="alice").raise_for_status()
        examples.wait_tasks(run.dag_id, run.run_id, waiting, timeout=300)
        browser.reload()
        assert "90" in browser.find(".corrections ins").text
        assert "2*15*3" in browser.find(".pane").text
        check_page(browser, axe, "draft_and_source", (1280, 756))


def test_extracted_fields_stand_beside_a_legible_scan(examples, axe):
    """On an A4 page that is 720 pixels wide, text of 11 points has 13 pixels."""
    run = start_run(examples, "invoice_extraction")
    states = {("process.book", 0): "success", ("process.extract", 1): examples.suspended_state}
    examples.wait_tasks(run.dag_id, run.run_id, states, timeout=300)
    with Browser() as browser:
        log_in(browser, examples, "bob")
        browser.open(page_of(run, "process.extract") + "&map_index=1")
        check_page(browser, axe, "fields_and_scan", (1440, 900))
        assert browser.find(".pane img").rect["width"] >= 720
