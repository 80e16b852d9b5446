"""A set has the same order in every process."""

from __future__ import annotations

import enum
import json
import string

import pytest
from pydantic import BaseModel, RootModel
from tests.unit.results.approvals import Approval

from airflow_handoff._results import values
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.forms.modelform import to_form_value
from airflow_handoff._results.values import to_jsonable

LABELS = list(string.ascii_lowercase)
Team = enum.Enum("Team", {"SALES": "sales"})


class Ticket(BaseModel):
    """A result with a set."""

    title: str = "Lamp"
    tags: set[str] = set(LABELS)


@pytest.mark.parametrize("convert", [to_form_value, to_jsonable])
@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ([Ticket()], [{"title": "Lamp", "tags": LABELS}]),
        (RootModel[set[str]](set(LABELS)), LABELS),
        ({Team.SALES: {frozenset(LABELS)}}, {"sales": [LABELS]}),
        ({"ids": {16, 2, 100}, "steps": ["b", "a"]}, {"ids": [2, 16, 100], "steps": ["b", "a"]}),
    ],
)
def test_sets_are_sorted_wherever_they_are(convert, value, expected):
    """Lists keep their order."""
    assert convert(value) == expected


def test_another_order_of_a_set_is_no_correction(driver):
    """The form of a request from an earlier release has any order."""
    approval = Approval(driver, Ticket(tags=set(LABELS)), Ticket, edit=True)
    assert approval.state.question.form["tags"].value == LABELS
    assert json.loads(approval.state.result.value)["tags"] == LABELS
    approval.approve(title="Shade", tags=LABELS[::-1])
    assert approval.xcom("diff") == {"title": {"before": "Lamp", "after": "Shade"}}


def test_a_table_that_was_stored_with_unsorted_sets_can_be_corrected(driver, monkeypatch):
    """An earlier release has opened the request."""
    rows = [{"id": key, "amount": 1, "shops": {16, 2, 100}, "tags": set(LABELS)} for key in "AB"]
    with monkeypatch.context() as patch:
        for module in (modelform, values):
            patch.setattr(module, "sort_sets", lambda json_value, value: json_value)
        approval = Approval(driver, rows, row_key="id", edit=["amount"])
    approval.approve(row_changes={"A": {"amount": 2}})
    assert approval.released == [{**rows[0], "amount": 2}, rows[1]]
    assert "shops" not in str(approval.xcom("diff"))


@pytest.mark.parametrize("edit", [False, True])
@pytest.mark.parametrize("result", [Ticket(tags=set(LABELS)), {"tags": set(LABELS), "shops": {16, 2, 100}}])
def test_a_request_that_was_stored_with_unsorted_sets_keeps_its_votes(driver, monkeypatch, result, edit):
    """An earlier release has counted the first vote."""
    with monkeypatch.context() as patch:
        for module in (modelform, values):
            patch.setattr(module, "sort_sets", lambda json_value, value: json_value)
        approval = Approval(driver, result, type(result), edit=edit, required_approvals=3)
        approval.approve("ada")
    approval.approve("bob")
    assert [vote.changed for vote in approval.state.votes] == [{}, {}]
    approval.approve("cleo")
    assert approval.released == result
    assert not approval.xcom("diff")
