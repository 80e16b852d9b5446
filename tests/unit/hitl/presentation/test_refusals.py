"""The reasons for a refused answer use the labels of its form."""

from __future__ import annotations

import pytest

from airflow_handoff.hitl.presentation.refusals import describe_reasons
from airflow_handoff.hitl.question import FormField

LINE = {"type": "object", "properties": {"net": {"type": "number", "title": "Net price"}}}
FORM = {
    "amount": FormField(name="amount", schema={"type": "integer", "title": "Total"}),
    "lines": FormField(name="lines", schema={"type": "array", "items": LINE}),
}


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("field 'amount': the budget is 5,000 EUR.", "Total: The budget is 5,000 EUR."),
        ("field 'amount' is required.", "Total: This field is required."),
        ("field 'lines.1.net': too low.", "Lines, row 2, Net price: Too low."),
        ("field 'lines'[0]['net']: too low.", "Lines, row 1, Net price: Too low."),
        ("field 'amount': too high. field 'due_on': too late.", "Total: Too high. Due on: Too late."),
        ("net and VAT must add up.", "Net and VAT must add up."),
    ],
)
def test_a_reason_names_its_field_by_the_label(reason, expected):
    """Programs get the field's name, which approvers have never seen."""
    assert describe_reasons(FORM, [reason]) == expected
