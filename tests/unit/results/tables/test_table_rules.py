"""What the task does with rows, ``before`` and attachments."""

from __future__ import annotations

from dev.samples import invoices
from dev.samples.invoices import Invoice
from pydantic import BaseModel, ConfigDict, Field, model_validator
from tests.unit.results.approvals import Approval

from airflow_handoff._kinds import function_requests
from airflow_handoff.decorators import Question


class Line(BaseModel):
    """A row with an alias and a validator."""

    model_config = ConfigDict(populate_by_name=True)

    line_id: str = Field(alias="lineId")
    low: int = 1
    high_limit: int = Field(5, alias="highLimit")

    @model_validator(mode="after")
    def _in_order(self):
        if self.high_limit < self.low:
            raise ValueError("the limit is too low")
        return self


def test_old_rows_become_models_like_the_new_ones(driver):
    """A database returns dictionaries, and the annotation may say that the function returns a question."""
    question = Question(result=invoices.build_payment_run(2).invoices, before=invoices.build_rows(3, seed=1))
    approval = Approval(driver, question, list[Invoice] | Question, row_key="number", allow_exclude=True)
    approval.approve(excluded_rows={"INV-4100": "Keep", "INV-4102": "Keep"})
    old = invoices.build_payment_run(3, seed=1).invoices
    assert approval.released == [old[0], question.result[1], old[2]]


def test_the_validator_of_a_row_reopens_the_request(driver):
    """Columns are named by field or by alias, and the error names the row."""
    lines = [Line(line_id="a"), Line(line_id="b")]
    approval = Approval(driver, lines, list[Line], row_key="line_id", edit=["high_limit"])
    approval.approve(row_changes={"b": {"highLimit": 0}})
    assert approval.refusal == "row 'b': the limit is too low."
    approval.approve(row_changes={"b": {"highLimit": 9}})
    assert approval.released == [lines[0], Line(line_id="b", high_limit=9)]


def test_an_empty_table_can_be_approved(driver):
    """A table without rows is valid, as on a day without invoices."""
    approval = Approval(driver, [], list[Invoice], row_key="number", edit=["amount"], allow_exclude=True)
    approval.approve()
    assert (approval.released, approval.xcom("excluded")) == ([], [])


def test_a_text_is_compared_with_before(driver):
    """The task attaches a unified diff."""
    approval = Approval(driver, Question(result="select a\nfrom new\n", before="select a\nfrom old\n"))
    assert approval.attachments["changes.diff"].endswith(b" select a\n-from old\n+from new\n")
    assert approval.approve().released == "select a\nfrom new\n"


def test_the_digest_covers_values_and_files_but_not_the_layout(driver, monkeypatch):
    """``before`` and the name of a file are part of what is approved."""

    def compute_digest(result, **arguments):
        return Approval(driver, result, **arguments).state.digest

    rows = invoices.build_rows(2)
    plain = compute_digest(rows)
    monkeypatch.setattr(function_requests, "render_result", lambda *_, layout: "Another layout")
    assert compute_digest(rows) == plain
    others = [
        compute_digest(Question(result=rows, before=rows[:count]), row_key="number") for count in (1, 2)
    ]
    others += [compute_digest(rows, attachments=files) for files in ({"a": "1"}, {"a": "2"}, {"b": "1"})]
    assert len({plain, *others}) == 6
