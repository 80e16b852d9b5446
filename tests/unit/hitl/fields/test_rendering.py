"""The rendering of values, from which every channel derives what it shows."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from itertools import combinations, product

import pytest
from hypothesis import given, settings
from tests import results

from airflow_handoff._results.display import build_shown_result
from airflow_handoff.hitl.fields import Formats, rendering
from airflow_handoff.hitl.presentation.markdown import render_html, render_text
from airflow_handoff.hitl.presentation.result import ENGLISH, render_result

EVIL = "<script>x</script> | *a* [b](https://example.org) `c`"
READERS = {"html": lambda source: results.text_of(render_html(source)), "text": render_text}


def source(value, formats=ENGLISH, layout=rendering.Layout.MESSAGE):
    """Render a result."""
    return render_result(
        build_shown_result(value, {}, is_private=False, markdown=False), formats, layout=layout
    )


def test_result_as_a_table():
    """Fields get labels, short lists are inline, rows form a table, and deeper values get a path."""
    claim = {
        "cost_center": 47110,
        "paid": False,
        "tags": ["a", "b"],
        "why": None,
        "lines": [{"item": "Chair", "eur": Decimal("1250.50")}, {"item": "Table", "eur": 2}],
        "address": {"more": {"room": 3}},
    }
    assert render_text(source(claim)).split("\n\n") == [
        "Cost center: 47110\nPaid: No\nTags: • a • b\nWhy: \N{EN DASH}",
        *("Lines", "Item        Eur\n-----  --------\nChair  1,250.50\nTable         2"),
        *("Address \u203a More", "Room: 3"),
    ]


def test_read_only_values_use_the_formats_of_the_reader():
    """Numbers and times follow the reader's formats, and a number never wraps."""
    value = [{"sum": Decimal("1234567.80"), "at": datetime(2027, 1, 15, 14, 30, tzinfo=UTC)}]
    html = render_html(source(value, Formats("de")))
    assert '<td align="right" nowrap="">1.234.567,80</td>' in html
    assert "<td>15. Jan. 2027, 14:30 UTC</td>" in html


def test_user_content_is_escaped():
    """This covers values, field names and text that closes a code fence."""
    for value in ({EVIL: EVIL}, [{EVIL: EVIL}], [EVIL], EVIL, {"a": f"```\n{EVIL}\n```"}):
        found = rendering.render_value(value, ENGLISH)
        assert not any(tag in render_html(found) for tag in ("<script", "<em>", "<a "))
        assert EVIL in render_text(found)


@settings(derandomize=True, deadline=None, max_examples=150)
@given(results.values | results.invoices)
@pytest.mark.slow
def test_every_value_is_visible(value):
    """No invisible character reaches the reader. ``test_prose.py`` has the exceptions of other layouts."""
    for read in READERS.values():
        seen = read(source(value, layout=rendering.Layout.EXACT))
        assert list(results.missing(value, seen)) == []
        assert not set(seen) & set("\r\u202e\u200b\xa0\x1b\x7f\u2028\ufe0f\u3164")


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.slow
def test_different_results_look_different(reader):
    """Each short text is compared with every other one, and with the values that it could imitate."""
    pairs = ["".join(pair) for pair in product(results.PIECES[::2], results.PIECES[1::3])]
    words = dict.fromkeys(["", *results.PIECES, *pairs, "a: b", "• a", "• a • b", "#1", "1.50", "No"])
    others = [None, True, False, [], {}, 1250, 1.25, Decimal("1.250"), Decimal("1.50"), ["a"], ["a", "b"]]
    others += [[["a"]], [["a"], ["b"]], [["a", "b"]], {"a": "b"}, [{"a": "b"}], [{"a": "b"}, {}], {"a": {}}]
    others += [datetime(2027, 1, 1, 9, 0, 0, fraction, UTC) for fraction in (0, 1)]
    values = [*words, *others]
    looks = {}
    for value in [*values, *({"k": value} for value in values), *({word: 1} for word in words)]:
        seen = "\n".join(line.rstrip() for line in READERS[reader](source(value)).strip("\n").split("\n"))
        looks.setdefault(seen, []).append(value)
    assert [pair for alike in looks.values() for pair in combinations(alike, 2)] == []


def test_secrets_are_masked_at_any_depth():
    """Airflow's masker stops at five levels by default."""
    value = {"a": {"b": {"c": {"d": {"e": {"f": {"password": "hunter2"}}}}}}}
    assert render_text(source(value)).endswith("Password: ***")
