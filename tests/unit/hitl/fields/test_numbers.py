"""What an error says about a number that cannot be read."""

from __future__ import annotations

import pytest

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import InvalidInput
from airflow_handoff.hitl.fields.numbers import DecimalNumber, Integer, Number


@pytest.mark.parametrize(
    ("kind", "schema", "expected"),
    [
        (DecimalNumber, {"exclusiveMinimum": 0, "decimalPlaces": 2}, "more than 0.00, for example 1,234.56"),
        (Number, {"minimum": 0, "maximum": 100}, "from 0 to 100, for example 12.5"),
        (Number, {"exclusiveMaximum": 0}, "less than 0, for example -0.5"),
        (Number, {"minimum": 5000}, "at least 5000, for example 5,000.5"),
        (Number, {"multipleOf": 0.25}, "a number, for example 12.50"),
        (DecimalNumber, {"maxDigits": 3, "decimalPlaces": 2}, "a number, for example 1.50"),
        (Number, {"minimum": 3, "maximum": 3}, "from 3 to 3"),
        (Integer, {"minimum": 1, "maximum": 100}, "a whole number from 1 to 100"),
        (Integer, {}, "a whole number, for example 1234"),
    ],
)
def test_the_example_shows_the_format_and_is_acceptable(kind, schema, expected):
    """The limits alone would not explain what is wrong with a decimal comma."""
    with pytest.raises(InvalidInput) as error:
        kind(schema, False).parse("12,5", Formats("en"))
    assert str(error.value).endswith(expected)
