"""A masker says which secrets a text has, so that a later process can mask them too."""

from __future__ import annotations

import pytest

from airflow_handoff.compat.masking import MASK, Masker

SECRET = "hunter22 Zq"


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("Nothing", 0),
        (f"**Use** {SECRET} now", 1),
        (f"{SECRET} {SECRET}", 2),
        (f"{SECRET} {SECRET} {SECRET}.", 3),
    ],
)
def test_a_secret_is_found_whole_even_if_it_contains_the_text_after_it(text, count):
    """Otherwise only its first word would stay masked."""
    masker = Masker(lambda value: value.replace(SECRET, MASK))
    assert masker.find_secrets(text) == [SECRET] * count
