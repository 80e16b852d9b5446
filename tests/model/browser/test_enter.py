"""An answer is sent only by its own button, and never with half a date."""

from __future__ import annotations

from datetime import date

import pytest
from airflow.sdk import Param
from selenium.webdriver import Keys
from tests.model.browser.questions import finish, open_question
from tests.model.browser.tab import Tab, by_label
from tests.model.browser.users import APPROVE
from tests.model.reviews import Review, link

from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator

REJECT = "button[value=Reject]"
ROWS = [{"number": f"N{number}", "due": date(2027, 1, 29), "paid": False, "note": "a"} for number in (1, 2)]
TABLE = {"row_key": "number", "edit": True, "allow_exclude": True}
FIELDS = {
    "text": Param("a", type="string", examples=["b"]),
    "long_line": Param("One line that is longer than an input", type="string"),
    "paragraph": Param("a\nb", type="string"),
    "password": Param("a", type="string", format="password"),
    "number": Param(1, type="integer"),
    "flag": Param(True, type="boolean"),
    "day": Param("2027-01-29", type="string", format="date"),
    "clock": Param("14:30:00", type="string", format="time"),
    "instant": Param("2027-01-29T14:30:00+00:00", type="string", format="date-time"),
    "radio": Param("a", enum=list("ab")),
    "select": Param("a", enum=list("abcde")),
    "several": Param(["a"], type="array", items={"enum": ["a"]}),
    "rows": Param(
        [{"a": "b"}], type="array", items={"type": "object", "properties": {"a": {"type": "string"}}}
    ),
}
KINDS = {"text", "textarea", "password", "checkbox", "radio", "date", "time", "datetime-local", "select-one"}
_LIST_CONTROLS = """
  for (const details of document.querySelectorAll('details')) details.open = true;
  return [...document.querySelector(arguments[0]).elements].filter(
    control => control.matches('input, select, textarea') && control.checkVisibility())"""
_IS_UNTOUCHED = "return window.isSamePage && !document.querySelector('main').inert"


@pytest.fixture(params=[True, False], ids=["scripts", "no-scripts"])
def scripts(request, site):
    """Whether pages may run JavaScript."""
    site.allows_scripts = request.param
    return request.param


def press_enter_everywhere(browser, form):
    """Press Enter in each control of a form, which must leave the page as it is. Return their kinds."""
    browser.run("window.isSamePage = true")
    kinds = set()
    for control in browser.run(_LIST_CONTROLS, form):
        kind = browser.run("arguments[0].focus(); return arguments[0].type", control)
        browser.press(Keys.RETURN)
        assert browser.run(_IS_UNTOUCHED), f"Enter in a control of the type {kind} has sent the form."
        browser.press(Keys.ESCAPE)  # Enter opens a list.
        kinds.add(kind)
    return kinds


def delete_month(browser, selector):
    """Leave a date incomplete."""
    browser.run("document.querySelector(arguments[0]).focus()", selector)
    browser.press(Keys.BACKSPACE)
    if not browser.run("return document.querySelector(arguments[0]).validity.badInput", selector):
        pytest.skip("A date cannot be incomplete in this browser.")


def test_enter_in_a_field_does_not_approve(airflow, site, browser, scripts):
    run, tab = open_question(airflow, site, browser, ApprovalOperator, params=FIELDS)
    assert press_enter_everywhere(browser, "#answer") == KINDS
    tab.submit(REJECT)
    assert "Answer saved" in browser.text()
    assert finish(run, site) == []


@pytest.mark.parametrize("multiple", [False, pytest.param(True, marks=pytest.mark.full)])
def test_enter_on_an_option_does_not_submit(airflow, site, browser, scripts, multiple):
    arguments = {"options": list("ABCDEFG"), "defaults": ["A"], "multiple": multiple}
    run, tab = open_question(airflow, site, browser, HITLOperator, **arguments)
    assert press_enter_everywhere(browser, "#answer") == {"checkbox" if multiple else "radio", "textarea"}
    tab.click("[name=option][value=G]")
    tab.submit(".actions .primary")
    assert finish(run, site)[0]["chosen_options"][-1] == "G"


def test_enter_in_the_inbox_sends_no_bulk_answer(airflow, site, browser, scripts):
    run = Review(airflow, "Office chairs")
    tab = Tab(browser, site, f"/handoff/inbox?dag={run.dag_id}")
    tab.click("[name=request]")
    browser.run("document.querySelector('[name=option]').value = 'Approve'")
    assert press_enter_everywhere(browser, "form:has(.batch)") == {"checkbox", "select-one", "text"}
    tab.submit(".batch button")
    assert "You approved 1 request" in browser.text()


def test_enter_does_not_withdraw_a_request(airflow, site, browser, scripts):
    run = Review(airflow, "Office chairs")
    site.user = "rita"
    tab = Tab(browser, site, run.url)
    assert press_enter_everywhere(browser, "#withdraw") == {"text"}
    tab.submit("#withdraw .danger")
    assert "Request withdrawn" in browser.text()


@pytest.mark.full
def test_enter_on_the_page_of_a_link_does_not_approve(airflow, site, browser, scripts):
    run = Review(airflow, {"due": date(2027, 1, 29), "paid": False}, edit=True, signed_links=True)
    site.user = None
    tab = Tab(browser, site, link(run, "ada").removeprefix("http://testserver"))
    assert press_enter_everywhere(browser, "#answer") == {"date", "checkbox", "textarea"}
    tab.submit(REJECT)
    assert "You rejected" in browser.text()


@pytest.mark.full
def test_enter_in_a_table_or_its_summary_does_not_approve(airflow, site, browser, scripts):
    run = Review(airflow, ROWS, **TABLE)
    tab = Tab(browser, site, run.url)
    for label in ("N1, Due", "N1, Paid", "N1, Note", "Exclude N1"):
        browser.run("document.querySelector(arguments[0]).focus()", by_label(label))
        if scripts:
            browser.press(Keys.RETURN)
        else:
            tab.press_enter()  # It searches.
    tab.click(by_label("Exclude N1"))
    tab.submit(APPROVE)
    tab.type("#why-1", "Paid")
    assert press_enter_everywhere(browser, "#answer") == {"text", "textarea"}
    tab.submit(APPROVE)
    assert finish(run, site) == [ROWS[1:]]


def test_half_a_date_is_not_sent_as_empty(airflow, site, browser, scripts):
    params = {"due": Param("2027-01-29", type=["string", "null"], format="date")}
    run, tab = open_question(
        airflow, site, browser, HITLOperator, options=["Accept", "Reject"], params=params
    )
    delete_month(browser, "#field-0")
    tab.click(REJECT)
    browser.until(
        "request for the date", lambda: browser.run("return document.activeElement.id") == "field-0"
    )
    browser.run("document.querySelector('#field-0').value = '2027-02-01'")
    tab.submit(REJECT)
    assert finish(run, site)[0]["params_input"] == {"due": "2027-02-01"}


def test_half_a_date_blocks_only_a_rejection_that_passes_it_on(airflow, site, browser):
    def revise(context, comment, review):
        raise AssertionError("The request for changes was sent.")

    run = Review(airflow, {"due": date(2027, 1, 29)}, edit=True, revise=revise)
    tab = Tab(browser, site, run.url)
    delete_month(browser, "#field-0")
    tab.click(REJECT)
    assert browser.run("return document.activeElement.id") == "field-0"
    tab.submit("[value='handoff:final']")
    assert "You rejected" in browser.text()


def test_an_excluded_row_shows_its_proposed_values_and_blocks_nothing(airflow, site, browser):
    run = Review(airflow, ROWS, **TABLE)
    tab = Tab(browser, site, run.url)
    tab.type(by_label("N1, Note"), "corrected")
    delete_month(browser, by_label("N1, Due"))
    tab.click(by_label("Exclude N1"))
    note = browser.find(f"td:has({by_label('N1, Note')})")
    assert (note.text, browser.find(by_label("N1, Note")).is_displayed()) == ("a", False)
    tab.submit(APPROVE)
    tab.type("#why-1", "Paid")
    tab.submit(APPROVE)
    assert finish(run, site) == [ROWS[1:]]
