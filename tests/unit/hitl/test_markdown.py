"""Rendering Markdown as HTML and plain text."""

from __future__ import annotations

from airflow_handoff.hitl.markdown import as_html, as_text

BODY = """\
From **Holm & Sons**, see [the offer](https://example.org/o).

| Item | EUR |
|------|-----|
| Chairs | 420 |
| Desk | 1,200 |

```json
{"a": 1}
```

- <b>one</b>
- two
"""


def test_a_table_stays_a_table_in_text() -> None:
    """Markup is removed, columns are aligned, and numbers are right-aligned."""
    assert as_text(BODY) == (
        "From Holm & Sons, see the offer (https://example.org/o).\n\n"
        "Item      EUR\n------  -----\nChairs    420\nDesk    1,200\n\n"
        '    {"a": 1}\n\n'
        "- <b>one</b>\n- two"
    )


def test_a_wide_table_is_written_cell_by_cell() -> None:
    """Email clients would otherwise wrap its lines."""
    wide = f"| Item | Why |\n|-|-|\n| Chair | {'because ' * 10} |"
    assert as_text(wide) == f"Row 1\nItem: Chair\nWhy: {('because ' * 10).strip()}"


def test_html_and_images_are_not_rendered() -> None:
    """Images would reveal the reader to their host."""
    shown = as_html(BODY + "\n![x](https://example.org/spy.png) [y](javascript:alert)")
    assert "&lt;b&gt;one&lt;/b&gt;" in shown
    assert "<table>" in shown
    assert "<img" not in shown
    assert 'href="javascript' not in shown
