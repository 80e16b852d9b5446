"""Values that earlier releases returned. Each expected value is the result of 71488e8, unless noted."""

from __future__ import annotations

from datetime import datetime, timedelta
from decimal import Decimal

import pytest
from airflow.sdk import DAG

from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff.compat import decimals
from airflow_handoff.operators.hitl import ApprovalOperator, BusinessHours

try:
    from airflow.sdk.serde import deserialize, serialize
except ImportError:  # Airflow 3.1
    from airflow.serialization.serde import deserialize, serialize


@pytest.mark.parametrize(
    "digits", ["1250.50", "1.25", "12", "12.00", "0.10", "-0.50", "1E+3", "9" * 19, "369204491489872.44"]
)
def test_a_decimal_in_the_result_of_a_run_is_a_number(digits):
    """That release stored a number, as Airflow before 3.4.1 does. Python tasks now get every digit too."""
    stored = serialize(decimals.preserve_digits(Decimal(digits)))
    number = float(digits) if "." in digits else int(Decimal(digits))
    assert repr(strip_envelopes(stored)) == repr(number)
    assert f"{deserialize(stored):f}" == f"{Decimal(digits):f}"


def test_a_decimal_that_a_number_would_round_is_a_string():
    """That release rounded it."""
    digits = "0.12345678901234567890"
    assert strip_envelopes(serialize(decimals.preserve_digits(Decimal(digits)))) == digits


@pytest.mark.parametrize(
    "hours",
    [
        {"start": "09:00+01:00", "end": "17:00+01:00"},
        {"start": "09:00+01:00", "end": "17:00"},  # That release raised TypeError.
    ],
)
def test_business_hours_with_the_offset_of_their_zone(hours):
    """Two working hours after Friday 16:00 end on Monday at 10:00."""
    calendar = BusinessHours(timezone="Europe/Berlin", **hours)
    with DAG("d"):
        ApprovalOperator(task_id="a", subject="s", business_hours=calendar, response_timeout=timedelta(1))
    due = calendar.add(datetime.fromisoformat("2027-01-15 16:00+01:00"), timedelta(hours=2))
    assert due == datetime.fromisoformat("2027-01-18 10:00+01:00")


def test_business_hours_with_the_offset_of_another_zone_are_refused():
    """That release ignored the offset."""
    calendar = BusinessHours(timezone="Europe/Berlin", start="09:00-05:00")
    with DAG("d"), pytest.raises(ValueError, match="offset"):
        ApprovalOperator(task_id="a", subject="s", business_hours=calendar, response_timeout=timedelta(1))
