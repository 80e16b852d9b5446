"""Neither validation nor a conversion changes a value unseen."""

from __future__ import annotations

from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated

import pandas as pd
import pytest
from airflow.sdk import DAG, task
from dev.harness import SUSPENDED, build_event
from pydantic import AfterValidator, BaseModel, model_validator
from tests.unit.results.approvals import Approval

from airflow_handoff._results.forms.validated import NOTHING, find_change
from airflow_handoff.decorators import Question, ask
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.operators.hitl import HITLOperator

CHANGES = PATCH_FIELDS[0]
Capped = Annotated[int, AfterValidator(lambda amount: min(amount, 50))]
Code = Annotated[str, AfterValidator(lambda text: text.strip().lower())]


class InCents(BaseModel):
    """Parses euros."""

    amount: Annotated[int, AfterValidator(lambda euros: euros * 100)] = 0
    reason: str


class Voucher(BaseModel):
    """Limits and normalizes its input, and calculates a field."""

    id: int = 1
    amount: Capped = 0
    code: Code = "a"
    doubled: int = 0
    password: Annotated[str, AfterValidator(lambda text: text[:7])] = ""

    @model_validator(mode="after")
    def calculate(self):
        """Follow the amount."""
        self.doubled = self.amount * 2
        return self


@pytest.mark.parametrize(
    ("entered", "validated"),
    [
        (" DE44 5001 ", "de445001"),
        ("030/12-34", "0301234"),
        ("1.50", "1.5"),
        ("12,50", "12.50"),
        (7, "7.00"),
        (1, True),
        ("", None),
        ("2027-01-15T10:00+01:00", "2027-01-15T09:00:00Z"),
        ("2027-01-15", "2027-01-15T00:00:00Z"),
        ("09:30", "09:30:00"),
        ("PT90M", "PT1H30M"),
        ("https://example.org", "https://example.org/"),
        (["B", "a", "a"], ["a", "b"]),
        ([{"n": 2}, {"n": 1}], [{"n": 1, "unit": "kg"}, {"n": 2, "unit": "kg"}]),
        ("typed", "**********"),
    ],
)
def test_notation_is_no_change(entered, validated):
    """Neither are the order of a list and the defaults of a nested model."""
    assert find_change(NOTHING, entered, validated) is None


@pytest.mark.parametrize(
    ("entered", "validated", "path"),
    [
        ("4.20", "420", ()),
        ("12,50", "1250", ()),
        ("-5 EUR", "5 EUR", ()),
        (-5, 5, ()),
        (1.005, 1.0, ()),
        (2**53 + 1, 2**53, ()),
        (True, False, ()),
        (None, 0, ()),
        ("5 €", "5 $", ()),
        ("2027-01-15T10:00+01:00", "2027-01-15T10:00:00-01:00", ()),
        ("2027-01-16", "2027-01-18", ()),
        (["a", "b"], ["a"], ()),
        (["a"], ["a", "b"], ()),
        ([70, 50], [50, 50], (0,)),
        ({"lines": [{"n": 1}, {"n": 70}]}, {"lines": [{"n": 1}, {"n": 50}]}, ("lines", 1, "n")),
    ],
)
def test_another_value_is_a_change(entered, validated, path):
    """Punctuation counts in a number or a time."""
    assert find_change(NOTHING, entered, validated).path == path


class Form:
    """A task that asks with a form, and returns its amount and code."""

    def __init__(self, driver, decorator, form):
        model = form if isinstance(form, type) else type(form)
        with DAG("d"):
            if decorator == "asking":
                self.task = task.asking(task_id="t")(lambda: ask("Refund?", form=form).form)().operator
            else:
                self.task = task.hitl_entry(task_id="t", form=model)(lambda: Question(form=form))().operator
        self.driver = driver
        self.outcome = driver.start(self.task)

    def answer(self, **values):
        """Send every field, and return the released model or the reasons for reopening."""
        fields = RequestState.from_kwargs(self.outcome.kwargs).question.form
        shown = {name: field.value for name, field in fields.items() if field.has_default}
        self.outcome = self.driver.resume(self.task, self.outcome, build_event("OK", **shown | values))
        if self.outcome.state == SUSPENDED:
            return " ".join(RequestState.from_kwargs(self.outcome.kwargs).refused[-1].reasons)
        assert self.outcome.state == "success", self.outcome.error
        return self.driver.supervisor.xcom("t")


@pytest.fixture(params=["asking", "hitl_entry"])
def open_form(request, driver):
    """Start each kind of task that has a prefilled form."""
    with DAG("registers"):  # Lets the test read the models from an XCom.
        for model in (InCents, Voucher):
            task.hitl_entry(task_id="t", form=model)(lambda: None)()
    return lambda form: Form(driver, request.param, form)


def test_a_value_that_would_be_validated_twice_fails_before_asking(driver, open_form):
    """The error has both values."""
    error = open_form(InCents(amount=42, reason="late")).outcome.error
    assert isinstance(error, InvalidQuestion)
    assert "show 4200 in 'amount'" in str(error)
    assert "420000" in str(error)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


def test_an_incomplete_form_is_checked_after_the_answer(open_form):
    """Its initial values cannot be validated."""
    assert "4200" in open_form(InCents.model_construct(amount=42)).answer(reason="late")


@pytest.mark.parametrize("form", [InCents, InCents(reason="late")])
def test_input_in_an_empty_field_is_parsed(open_form, form):
    """That model is the author's parser."""
    assert open_form(form).answer(amount=42, reason="late").amount == 4200


def test_a_capped_correction_of_a_form_reopens_the_request(open_form):
    """A normalized or calculated field does not."""
    form = open_form(Voucher(amount=40))
    assert "'amount': validation changes your correction to 50." in form.answer(amount=70)
    released = form.answer(amount=50, code=" B7 ")
    assert (released.amount, released.code, released.doubled) == (50, "b7", 100)


def test_a_capped_correction_of_a_result_reopens_the_request(driver):
    """A normalized or calculated field does not."""
    approval = Approval(driver, Voucher(amount=40), Voucher, edit=True)
    assert "'amount': validation changes your correction to 50." in approval.approve(amount=70).refusal
    assert approval.approve(amount=50, code=" B7 ").released == Voucher(amount=50, code="b7")


def test_the_validated_value_of_a_secret_is_not_named(driver):
    """Other users can read the reason."""
    approval = Approval(driver, Voucher(), Voucher, edit=True)
    assert 'correction to "***"' in approval.approve(password="example-text").refusal


def test_a_capped_cell_reopens_the_request(driver):
    """The error names its row."""
    rows = [Voucher(id=1, amount=40), Voucher(id=2, amount=30)]
    approval = Approval(driver, rows, list[Voucher], edit=True, row_key="id")
    refusal = approval.approve(**{CHANGES: {"2": {"amount": 70}}}).refusal
    assert "row '2': column 'amount': validation changes your correction to 50." in refusal
    released = approval.approve(**{CHANGES: {"2": {"amount": 50, "code": "B7"}}}).released
    assert released[1] == Voucher(id=2, amount=50, code="b7")


@pytest.mark.parametrize(
    "cells",
    [
        [pd.Timestamp("2027-01-15"), None, -3.25],
        [date(2027, 1, 15), 7],
        [date(2027, 1, 15), datetime(2027, 1, 15, 9, 30)],
        [datetime(2027, 1, 15, tzinfo=UTC), datetime(2027, 1, 15)],
        [timedelta(days=1), 7],
        [1.5, True],
        [b"a", "b"],
        [[1.5], [True]],
        [{"at": date(2027, 1, 15)}, {"at": datetime(2027, 1, 15, 9, 30)}],
    ],
)
def test_a_mixed_column_is_refused(driver, cells):
    """PyArrow would convert each of these to the type of the first value."""
    frame = pd.DataFrame({"failure_case": pd.Series(cells, dtype=object)})
    assert f"Row {len(cells)}, column 'failure_case' has a" in Approval(driver, frame).problem


@pytest.mark.parametrize(
    "cells",
    [
        [1, 2.5, None],
        [Decimal("1.5"), 2],
        ["a", float("nan"), None],
        [pd.Timestamp("2027-01-15"), datetime(2027, 1, 16), pd.NaT],
        [{"n": 1, "text": "a"}, {"n": None, "text": "b"}],
    ],
)
def test_a_column_of_one_kind_is_kept(driver, cells):
    """Missing values have no type."""
    frame = pd.DataFrame({"value": pd.Series(cells, dtype=object)})
    released = Approval(driver, frame).approve().released["value"]
    assert released.dropna().tolist() == frame["value"].dropna().tolist()


def ask_with_operator(driver):
    """Take the options from another task."""
    driver.supervisor.xcoms["ids", -1, "return_value"] = [11, 12]
    return HITLOperator(task_id="t", subject="Which?", options=task(task_id="ids")(lambda: None)())


@pytest.mark.parametrize("is_native", [False, True])
@pytest.mark.parametrize(
    "build_task",
    [
        ask_with_operator,
        lambda _: task.hitl(task_id="t")(lambda: Question(options=[11, 12]))().operator,
        lambda _: task.asking(task_id="t")(lambda: ask("Which?", options=[11, 12]))().operator,
    ],
)
def test_computed_options_that_are_numbers_fail_before_asking(driver, build_task, is_native):
    """The answer would be the text "12"."""
    with DAG("d", render_template_as_native_obj=is_native):
        operator = build_task(driver)
    assert "only non-empty strings, got [11, 12]" in str(driver.start(operator).error)


@pytest.mark.parametrize("options", [["{{ 11 }}", "12"], "{{ [11, 12] }}", ["{{ [11, 12] }}"]])
def test_numbers_from_a_template_are_options(driver, options):
    """Native rendering has converted them."""
    with DAG("d", render_template_as_native_obj=True):
        driver.start(HITLOperator(task_id="t", subject="Which?", options=options))
    assert driver.supervisor.row.options == ["11", "12"]
