"""An approver may exclude every row."""

from __future__ import annotations

from datetime import date
from decimal import Decimal

import pandas
import pytest
from pydantic import BaseModel, Field
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question

ROW = {"id": "A", "amount": Decimal("-1.50"), "due": date(2027, 1, 15), "note": None}


class Row(BaseModel):
    """A row that has failed a check."""

    id: str


class Batch(BaseModel):
    """A table inside a model."""

    rows: list[Row]


class FullBatch(BaseModel):
    """A table that must not be empty."""

    rows: list[Row] = Field(min_length=1)


def exclude_the_row(driver, result, returns=None):
    """Exclude the only row as the first of two approvers."""
    row_key = "rows.id" if isinstance(result, dict | BaseModel) else "id"
    approval = Approval(
        driver, result, returns, row_key=row_key, allow_exclude=True, edit=True, required_approvals=2
    )
    return approval.approve(excluded_rows={"A": "Negative"})


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        ([ROW], []),
        ((ROW,), ()),
        ({"day": "Monday", "rows": [ROW]}, {"day": "Monday", "rows": []}),
        (Batch(rows=[Row(id="A")]), Batch(rows=[])),
        (Question(result=[ROW], before=[]), []),
    ],
)
def test_the_result_keeps_its_type(driver, result, expected):
    """The record has no row either."""
    approval = exclude_the_row(driver, result, type(expected)).approve("bob")
    assert (approval.released, approval.recorded) == (expected, [])
    assert [(row["key"], row["by"]) for row in approval.xcom("excluded")] == [("A", "ada")]


@pytest.mark.compat
@pytest.mark.parametrize("has_index", [False, True])
def test_a_frame_keeps_its_columns_and_dtypes(driver, has_index):
    """The next task can concatenate it with the good rows."""
    extra = {
        "count": 3,
        "share": 0.5,
        "ok": False,
        "at": pandas.Timestamp("2027-01-15", tz="UTC"),
        "site": "X",
    }
    frame = pandas.DataFrame([ROW | extra]).astype({"site": "category"})
    if has_index:
        frame = frame.set_index("id")
    released = exclude_the_row(driver, frame).approve("bob").released
    assert (len(released), released.index.names) == (0, frame.index.names)
    assert released.dtypes.astype(str).to_dict() == frame.dtypes.astype(str).to_dict()


def test_a_model_can_require_a_row(driver):
    """The request stays open."""
    assert "at least 1" in exclude_the_row(driver, FullBatch(rows=[Row(id="A")]), FullBatch).refusal
