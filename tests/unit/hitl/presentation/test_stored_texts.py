"""What the channels make of the sums and bodies that any release has stored."""

from __future__ import annotations

from decimal import Decimal

import pytest

from airflow_handoff.hitl.presentation.result import ENGLISH, upgrade_row_body
from airflow_handoff.hitl.presentation.table_sums import TableSum, describe_sums, parse_sums, serialize_sums

SUMS = [TableSum("Amount", ((Decimal("1234.5"), "EUR"), (Decimal(-7), "USD")), places=2, omitted=3)]


def test_sums_are_stored_exactly():
    """The decimal places are those of the page."""
    lines = describe_sums(parse_sums(serialize_sums(SUMS)), ENGLISH)
    assert lines == ["Amount: 1,234.50 EUR; -7.00 USD; and 3 more"]


@pytest.mark.parametrize("text", [None, "{", serialize_sums(SUMS).replace('"version":1', '"version":2')])
def test_missing_damaged_and_newer_sums_are_not_shown(text):
    """Requests that release 0.7 stored have no sums."""
    assert parse_sums(text) == ()


def test_row_of_an_earlier_release_loses_its_outdated_tally_and_advice():
    """It stays in the database after the deciding vote."""
    body = (
        "**Only the first 20 rows are shown here.** Open the request from the Requests menu to review all of "
        "them. If there is no such menu, Handoff's plugin is missing, and the other rows cannot be shown."
        "\n\n**1 of 2: bob approved. Needs one more.**"
    )
    assert upgrade_row_body(body) == (
        "**Only the first 20 rows are shown here.** Handoff's request page has all of them."
    )
