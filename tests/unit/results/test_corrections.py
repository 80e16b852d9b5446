"""Corrected results keep their types."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, TypedDict
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, Field, SecretStr, create_model

from airflow_handoff._request.parsing.arguments import build_form_fields, collect_errors
from airflow_handoff._results import corrections
from airflow_handoff._results.forms import modelform
from airflow_handoff.hitl.values import describe_input_errors

NOON = datetime(2027, 1, 15, 12, tzinfo=UTC)


class Order(TypedDict):
    """An annotated dictionary."""

    n: int
    discount: Decimal | None


@dataclass
class Batch:
    """A dataclass."""

    n: int


class Login(BaseModel, strict=True):
    """A model whose JSON form loses information."""

    n: int
    password: SecretStr = SecretStr("hunter2")
    anything: Any = Decimal(1)
    due: date = date(2027, 1, 1)


def edit(result: Any, hint: Any = None, **changes: Any) -> Any:
    """Validate the changes as the API server does, then apply them as the task does."""
    form = build_form_fields(corrections.build_correction_params(result, list(changes), hint))
    errors = [error for name, value in changes.items() for error in describe_input_errors(form[name], value)]
    return ValueError(errors) if errors else corrections.apply_corrections(result, changes, list(form), hint)


@pytest.mark.parametrize(
    ("old", "entered", "new"),
    [
        (Decimal(42), "42", Decimal(42)),
        (Decimal(42), "39.90", Decimal("39.90")),
        (date(2027, 1, 15), "2027-02-01", date(2027, 2, 1)),
        (NOON, "2027-01-15T14:00:00+01:00", NOON + timedelta(hours=1)),
        (timedelta(hours=1), "PT90M", timedelta(minutes=90)),
        (UUID(int=1), str(UUID(int=2)), UUID(int=2)),
        (2.5, 3, 3.0),
        (3, 4, 4),
        (3, 2.5, 2.5),
        ((Decimal(1), "a"), ["2", "b"], (Decimal(2), "b")),
        ({1}, [1, 2], {1, 2}),
        ({7: Decimal(1)}, {"7": "2"}, {7: Decimal(2)}),
        ([{"p": None}, {"p": Decimal(1)}], [{"p": "2"}] * 3, [{"p": Decimal(2)}] * 3),
        ([Batch(1)], [{"n": 2}, {"n": 1}], [Batch(2), Batch(1)]),
    ],
)
def test_edited_value_keeps_its_type(old: Any, entered: Any, new: Any) -> None:
    """This holds at any depth, and for added rows."""
    assert repr(edit({"x": old, "other": NOON}, x=entered)) == repr({"x": new, "other": NOON})


@pytest.mark.parametrize("old", [Decimal(42), date(2027, 1, 15), NOON, timedelta(1), UUID(int=1), 3])
def test_text_is_not_accepted_for_a_typed_value(old: Any) -> None:
    """The API server finds the error, so the request stays pending."""
    assert isinstance(edit({"x": old}, x="about forty"), ValueError)
    assert isinstance(edit({"x": [{"y": old}]}, x=[{"y": "about forty"}]), ValueError)


@pytest.mark.parametrize(
    ("result", "hint"), [({"n": 3}, Order), ({"n": 3}, dict[str, int]), (Batch(3), None), (Login(n=3), Login)]
)
def test_annotated_integer_stays_whole(result: Any, hint: Any) -> None:
    """The result also keeps its class."""
    assert isinstance(edit(result, hint, n=2.5), ValueError)
    assert repr(edit(result, hint, n=4)) == repr(result).replace("3", "4")


def test_annotation_gives_empty_values_a_type() -> None:
    """There is no value to infer it from."""
    assert edit({"n": 1, "discount": None}, Order, discount="0.10")["discount"] == Decimal("0.10")
    assert edit([], list[Order], value=[{"n": 1, "discount": "2"}]) == [{"n": 1, "discount": Decimal(2)}]


def test_untouched_model_fields_are_unchanged() -> None:
    """A secret is not replaced by its mask."""
    assert edit(Login(n=1), due="2027-02-02", password="**********") == Login(n=1, due=date(2027, 2, 2))


@settings(deadline=None)
@given(
    st.sampled_from(
        [
            {"max_digits": 5, "decimal_places": 2},
            {"max_digits": 3},
            {"gt": 0, "le": Decimal("99.99")},
            {"multiple_of": Decimal("0.05")},
        ]
    ),
    st.builds(Decimal.scaleb, st.integers(-20_000, 20_000).map(Decimal), st.integers(-4, 0)),
)
def test_decimal_constraints_agree_with_pydantic(limits: Any, amount: Decimal) -> None:
    """The API server accepts exactly the amounts that the task's model does."""
    model = create_model("Payment", amount=(Decimal, Field(**limits)))
    field = build_form_fields(modelform.convert_form_to_params(model))["amount"]
    assert any(describe_input_errors(field, str(amount))) == any(
        collect_errors(model.model_validate, {"amount": amount})
    )
