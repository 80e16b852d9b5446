"""Fields, texts, options and comments are kept like the changes to a table. Secrets are not."""

from __future__ import annotations

import pytest
from airflow.sdk import Param
from selenium.webdriver import Keys
from tests.model.browser.questions import finish, open_question
from tests.model.browser.tab import Tab
from tests.model.browser.users import APPROVE
from tests.model.reviews import Review

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import HITLOperator

_READ_STORAGE = "return JSON.stringify([{...localStorage}, {...sessionStorage}])"


@pytest.mark.parametrize(
    ("result", "text", "released"),
    [({"amount": 1250}, "1200", {"amount": 1200}), ("Dear Kim", "Dear Ms Larsen", "Dear Ms Larsen")],
    ids=["field", "text"],
)
def test_a_correction_survives_back_on_the_confirmation(airflow, site, browser, result, text, released):
    run = Review(airflow, result, edit=True)
    tab = Tab(browser, site, run.url)
    tab.type("#field-0", text)
    tab.submit(APPROVE)
    tab.type("#comment", "As agreed")
    tab.go_back()
    assert (tab.read_value("#field-0"), tab.read_value("#comment")) == (text, "As agreed")
    tab.submit(APPROVE)
    tab.submit(APPROVE)
    assert finish(run, site) == [released]
    assert "As agreed" not in browser.run(_READ_STORAGE)


def test_options_and_a_comment_survive_a_reload_until_they_are_discarded(airflow, site, browser):
    arguments = {"options": ["A", "B"], "defaults": ["A"], "multiple": True}
    _, tab = open_question(airflow, site, browser, HITLOperator, **arguments)

    def read_input():
        options = [browser.find(f"[name=option][value={option}]").is_selected() for option in "AB"]
        return options, tab.read_value("#comment")

    tab.click("[name=option][value=A]")
    tab.click("[name=option][value=B]")
    tab.type("#comment", "Only B")
    for _ in range(2):
        tab.reload()
        assert read_input() == ([False, True], "Only B")
    tab.submit("[value=discard]")
    tab.reload()
    assert read_input() == ([True, False], "")


def test_no_secret_is_stored_and_the_page_says_which_are_missing(airflow, site, browser):
    form = {
        "pin": Param("", type="string", format="password"),
        "extra": Param({"port": 1}, type="object"),
        "host": Param("a", type="string"),
    }
    rows = [{"id": "db", "api_key": "old"}]
    run = Review(airflow, Question(result=rows, form=form), row_key="id", edit=["api_key"])
    tab = Tab(browser, site, run.url)
    tab.type("#field-0", "hunter-pin")
    tab.type("#field-1", '{"password": "hunter-json"}')
    tab.type("#field-2", "example.org")
    tab.type(".grid td input", "hunter-cell")
    assert "hunter" not in browser.run(_READ_STORAGE)
    tab.submit(APPROVE)
    assert "Check your changes" in browser.text()
    assert "hunter" not in browser.run(_READ_STORAGE)
    with tab.open_second_tab():  # This one warns before it is left.
        assert [tab.read_value(f"#field-{number}") for number in (0, 2)] == ["", "example.org"]
        labels = [text.partition(" was not kept")[0] for text in tab.read_texts("#notice li")]
        assert [label.lower() for label in labels] == ["pin", "extra", "db, api key"]
    tab.submit(APPROVE)
    assert finish(run, site) == [[{"id": "db", "api_key": "hunter-cell"}]]


def test_a_deleted_date_does_not_return(airflow, site, browser):
    params = {"day": Param("2027-02-01", type=["string", "null"], format="date"), "note": "a"}
    run, tab = open_question(airflow, site, browser, HITLOperator, options=["OK"], params=params)
    browser.run("document.querySelector('#field-0').focus()")
    for key in (Keys.BACKSPACE, Keys.TAB, Keys.BACKSPACE, Keys.TAB, Keys.BACKSPACE):
        browser.press(key)
    tab.type("#field-1", "b")
    tab.reload()
    tab.submit("[name=option]")
    assert finish(run, site)[0]["params_input"] == {"day": None, "note": "b"}


def test_an_outdated_copy_is_not_restored_after_the_storage_was_full(airflow, site, browser):
    _, tab = open_question(airflow, site, browser, HITLOperator, options=["OK"], params={"note": "a"})
    tab.type("#field-0", "old")
    browser.run("Storage.prototype.setItem = () => { throw new DOMException('', 'QuotaExceededError'); }")
    tab.type("#field-0", "new")
    with tab.open_second_tab():
        assert browser.find("#field-0").get_property("value") == "a"
    browser.run("document.querySelector('#answer').dataset.kept = ''")  # Leave without the warning.


def test_the_input_of_another_deployment_on_the_host_is_left_alone(airflow, site, browser):
    run, tab = open_question(airflow, site, browser, HITLOperator, options=["OK"], params={"note": "a"})
    tab.type("#field-0", "of staging")
    browser.run("""
      const key = JSON.parse(document.querySelector('#answer').dataset.draft).saved.owner;
      localStorage[`${key}@/staging/handoff`] = localStorage[key];
      delete localStorage[key]""")
    tab.reload()
    assert tab.read_value("#field-0") == "a"
    tab.submit("[name=option]")
    finish(run, site)
    tab.open()
    assert "of staging" in browser.run(_READ_STORAGE)


def test_no_button_is_in_view_before_the_end_of_a_long_form(airflow, site, browser):
    params = {f"field_{number}": Param("a\nb", type="string") for number in range(12)}
    open_question(airflow, site, browser, HITLOperator, options=["OK"], params=params)
    assert browser.run("return document.querySelector('.actions').getBoundingClientRect().top > innerHeight")
