"""Decimals keep their digits in XComs, on every Airflow version."""

from __future__ import annotations

import pickle
from dataclasses import dataclass
from decimal import Decimal

import pytest

from airflow_handoff.compat import comms, decimals
from airflow_handoff.compat.taskflow import allow_deserialization


@dataclass(frozen=True)
class Fee:
    """A dataclass, whose fields Airflow copies before it serializes them."""

    amount: Decimal


@pytest.mark.parametrize("digits", ["1250.50", "-0.10", "12345678901234567.89", "1" * 25, "42", "0.5"])
@pytest.mark.parametrize("container", [lambda n: n, lambda n: {"rows": [(n,)]}, lambda n: {n}, Fee])
def test_digits_survive_an_xcom(digits, container):
    """A custom backend may use pickle instead of Airflow's serializer."""
    allow_deserialization(Fee)
    value = container(Decimal(digits))
    prepared = decimals.preserve_digits(value)
    assert repr(comms.round_trip_xcom(prepared)) == repr(value)
    assert repr(pickle.loads(pickle.dumps(prepared))) == repr(value)


@pytest.mark.parametrize("digits", ["369204491489872.44", "0.9234567890123456"])
def test_more_than_15_digits_are_not_stored_as_a_float(digits):
    """Python reads these floats back exactly, but MySQL can change the last digit of such a number."""
    assert str(float(digits)) == digits
    assert comms.serialize_xcom(decimals.preserve_digits(Decimal(digits)))["__data__"] == digits
