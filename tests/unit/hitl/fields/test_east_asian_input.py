"""Numbers and names as East Asian keyboards type them."""

# ruff: noqa: RUF001 - the full-width characters are intended
from __future__ import annotations

import pytest

from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.fields.base import Formats, InvalidInput
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.question import FormField

AMOUNT = resolve_field_type(FormField("amount", {"type": "number"}))


@pytest.mark.parametrize(
    ("text", "value"), [("１２００．５０", 1200.5), ("－１，２００．５", -1200.5), ("12。5", 12.5)]
)
def test_full_width_number_is_accepted(text, value):
    """Its signs mean the same as in ASCII."""
    assert AMOUNT.parse(text, Formats("ja")) == value


@pytest.mark.parametrize("text", ["10²", "①", "１．２００"])
def test_unclear_number_is_invalid(text):
    """It is never read as another number."""
    with pytest.raises(InvalidInput):
        AMOUNT.parse(text, Formats("ja"))


@pytest.mark.parametrize(
    ("text", "count"), [("山田_太郎", 0), ("株式会社_ABC", 0), ("_山田_", 2), ("山__田", 2), ("a_b", 1)]
)
def test_ideographic_space_is_spelled_out_unless_it_separates_words(text, count):
    """An underscore stands for it here."""
    assert reveal_invisible(text.replace("_", "\u3000")).count("[U+3000]") == count
