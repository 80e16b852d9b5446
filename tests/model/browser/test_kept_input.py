"""Fields, texts, options and comments are kept like the changes to a table. Secrets are not."""

# ruff: noqa: D103 - the test names state the expected behavior

from __future__ import annotations

import pytest
from airflow.sdk import Param
from tests.model.browser.tab import Tab
from tests.model.browser.test_enter import finish, open_question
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
