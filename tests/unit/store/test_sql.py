"""JSON columns are parsed exactly as the standard library parses them."""

from __future__ import annotations

import json

from hypothesis import example, given
from hypothesis import strategies as st

from airflow_handoff._store.sql import parse_json

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
    lambda values: st.lists(values) | st.dictionaries(st.text(), values),
    max_leaves=10,
)


@given(VALUES, st.booleans())
@example("\ud800", True)
@example("\ud800", False)
@example([2**70, 0.1 + 0.2, -0.0, 1.0, 5e-324], True)
@example(json.loads("[" * 220 + "]" * 220), True)
def test_matches_the_standard_library(value, ensure_ascii):
    """Types and float digits must match too, because they are part of digests."""
    text = json.dumps(value, ensure_ascii=ensure_ascii)
    assert repr(parse_json(text)) == repr(json.loads(text))
