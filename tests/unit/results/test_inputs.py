"""The results that ``@task.approval`` refuses before it asks, and the details that it keeps of others."""

from __future__ import annotations

import dataclasses
from decimal import Decimal
from pathlib import Path

import pytest
from dev.harness import build_event
from pydantic import BaseModel, Field
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow


@dataclasses.dataclass
class Unannotated:
    """A row whose class no annotation names."""

    id: int


BAD_INPUT = {
    "repeated key": ([{"id": 1}, {"id": 2}, {"id": 1}], {}, "'1' in rows 1 and 3"),
    "missing key": ([{"id": 1}, {"id": None}], {}, "no 'id' in row 2"),
    "masked key": ([{"password": "x"}], {"row_key": "password"}, "masked"),
    "nested key": ([{"id": ["a"]}], {}, "row 1, column 'id'"),
    "NaN": ([{"id": 1, "score": 0.5}, {"id": 2, "score": float("nan")}], {}, "row 2, column 'score'"),
    "rows": ([{"id": number} for number in range(20_001)], {}, "20,001 rows"),
    "columns": ([{"id": 1} | {f"c{number}": 1 for number in range(100)}], {}, "101 columns"),
    "bytes": ([{"id": 1, "text": "x" * 20 * 2**20}], {}, "20 MB"),
    "before": (Question(result=[{"id": 1}], before=[{"id": 1}] * 2), {}, '"before" has the id'),
    "class": ([Unannotated(1)], {}, "list[Invoice] | Question"),
    "mixed": (
        Question(result=[Unannotated(1)], before=[{"id": 1, "x": 2}]),
        {"allow_exclude": True},
        'Row 1 of "before"',
    ),
    "field": ({"rows": [{"id": 1}]}, {}, '"rows.id"'),
    "edit key": ([{"id": 1, "a": 1}], {"edit": ["id"]}, "editable columns are ['a']"),
    "before without key": (Question(result=[1], before=[2]), {"row_key": None}, 'requires "row_key"'),
    "missing file": ([], {"attachments": {"a.pdf": Path("/nonexistent/a.pdf")}}, "'a.pdf' was not found"),
    "large file": (Question(result=[], attachments={"a": bytes(5 * 2**20 + 1)}), {}, "'a' exceeds"),
    "large files": (Question(result=[], attachments=dict.fromkeys("abc", bytes(2**22))), {}, "With 'c'"),
    "many files": ([], {"attachments": dict.fromkeys("abcdefghijk", "")}, "11 attachments"),
}


@pytest.mark.parametrize("name", BAD_INPUT)
def test_bad_input_fails_the_task_before_it_asks(driver, name):
    """Each message names the row, the file or the limit."""
    result, arguments, message = BAD_INPUT[name]
    assert message in Approval(driver, result, **{"row_key": "id", **arguments}).problem


@pytest.mark.parametrize(
    ("correction", "digits"),
    [
        ({}, "1250.50"),
        ({"amount": "12345678901234567.89"}, "12345678901234567.89"),
        ({"amount": "12345678901234567890123"}, "12345678901234567890123.00"),
    ],
)
def test_decimals_keep_their_digits(driver, correction, digits):
    """Nested decimals keep their digits too."""
    others = {"rows": [(Decimal("0.10"),)], "zero": Decimal("0.00")}
    approval = Approval(driver, {"amount": Decimal("1250.50"), **others}, edit=["amount"])
    assert repr(approval.approve(**correction).released) == repr({"amount": Decimal(digits), **others})


def test_a_result_in_a_question_is_shown(driver):
    """The result of a revision is shown too."""
    question = Question(subject="Pay?", result={"amount": 42})
    approval = Approval(driver, question, revise=lambda context, comment: Question(result={"amount": 99}))
    assert approval.shown == {"amount": 42}
    approval.outcome = driver.resume(approval.task, approval.outcome, build_event("Reject"))
    assert approval.shown == {"amount": 99}


class Payee(BaseModel):
    """Airflow stores a model by field name, and reads it by alias."""

    name: str = Field(alias="Empfänger")


def test_a_model_with_an_alias_is_released(driver):
    """It needs no ``populate_by_name``."""
    assert Approval(driver, Payee(Empfänger="Öz"), Payee).approve().released == Payee(Empfänger="Öz")
