"""Displaying values as tables, with user content escaped."""

from __future__ import annotations

from airflow_handoff.hitl import text
from airflow_handoff.hitl.markdown import as_html, as_text

EVIL = "<script>x</script> | *a* [b](https://example.org) `c`"


def test_result_as_a_table() -> None:
    """Fields get titles, lists are inline, rows form a table, and deeper values are collapsed."""
    claim = {
        "employee": "Mira Holm",
        "cost_center": 4711,
        "paid": False,
        "tags": ["a", "b"],
        "why": None,
        "lines": [{"item": "Chair", "eur": 12.5}, {"item": "Table"}],
        "address": {"city": "Ulm", "more": {"floor": {"room": 3}}},
    }
    found = text.of_value(claim, {"employee": "Who"})
    assert as_text(found).splitlines()[:5] == [
        *("Who: Mira Holm", "Cost center: 4711", "Paid: no", "Tags: a, b", "Why: \N{EN DASH}"),
    ]
    page = as_html(found)
    assert page.count("<table>") == 3
    assert page.count("<thead>") == 1, "fields need no headline"
    assert "<details><summary>" in page
    rows = text.of_value([{"item": "Chair", "eur": 1}, {"item": "Table", "eur": 2}])
    assert as_text(rows) == "Item   Eur\n-----  ---\nChair    1\nTable    2"


def test_user_content_is_escaped() -> None:
    """This covers values, field names and text that closes a code fence."""
    for value in ({EVIL: EVIL}, [{EVIL: EVIL}], [EVIL], EVIL, {"a": f"```\n{EVIL}\n```"}):
        found = text.of_value(value)
        page = as_html(found)
        assert not any(tag in page for tag in ("<script", "<em>", "<a "))
        assert EVIL in as_text(found)
