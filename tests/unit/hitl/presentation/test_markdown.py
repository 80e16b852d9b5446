"""Rendering Markdown as HTML and plain text."""

from __future__ import annotations

import re
from importlib.metadata import version

import pytest
from packaging.version import Version

from airflow_handoff.hitl.presentation import markdown
from airflow_handoff.hitl.presentation.markdown import render_html, render_text
from airflow_handoff.hitl.presentation.text import escape_markdown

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
    assert render_text(BODY) == (
        "From Holm & Sons, see the offer (https://example.org/o).\n\n"
        "Item      EUR\n------  -----\nChairs    420\nDesk    1,200\n\n"
        '    {"a": 1}\n\n'
        "- <b>one</b>\n- two"
    )


@pytest.mark.parametrize("name", ["Cafe\u0301", "Caf\u00e9", "\u304b\u3099\u3059", "\u304c\u3059"])
def test_combining_characters_take_no_column(name: str) -> None:
    """Each name takes four columns, whether or not its marks are separate characters."""
    table = f"| Item | EUR |\n|-|-|\n| {name} | 5 |\n| Desk | 120 |"
    assert render_text(table) == f"Item  EUR\n----  ---\n{name}    5\nDesk  120"


def test_a_wide_table_is_written_cell_by_cell() -> None:
    """Email clients would otherwise wrap its lines."""
    wide = f"| Item | Why |\n|-|-|\n| Chair | {'because ' * 10} |"
    assert render_text(wide) == f"Row 1\nItem: Chair\nWhy: {('because ' * 10).strip()}"


def test_html_and_images_are_not_rendered() -> None:
    """Images would reveal the reader to their host."""
    shown = render_html(BODY + "\n![x](https://example.org/spy.png) [y](javascript:alert)")
    assert "&lt;b&gt;one&lt;/b&gt;" in shown
    assert "<table>" in shown
    assert "<img" not in shown
    assert 'href="javascript' not in shown


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (
            "See https://example.org/a%41?b=1.",
            'href="https://example.org/a%41?b=1">https://example.org/a%41?b=1</a>.',
        ),
        ("See www.example.org/a.", 'href="https://www.example.org/a">www.example.org/a</a>.'),
        ("Run model.py as ada@example.org", "<p>Run model.py as ada@example.org</p>"),
        ("one\ntwo", "one<br />\ntwo"),
        pytest.param(
            "- [x] done",
            'disabled="" type="checkbox" checked=""',
            marks=pytest.mark.skipif(
                Version(version("markdown-it-py")) < Version("4.2"), reason="The parser leaves [x] as text."
            ),
        ),
        ("```sql\nSELECT '<b>'\n```", '<span class="code-k">SELECT</span>'),
        ("```sql\nSELECT '<b>'\n```", "&lt;b&gt;"),
        ("![plot](/static/x.png)", '<img src="/static/x.png" alt="plot" />'),
        ("![plot](https://example.org/x.png)", 'href="https://example.org/x.png">plot</a>'),
        ("![plot](data:image/png;base64,AAAA)", "<p>plot</p>"),
        ("[![plot](https://example.org/x.png)](/a)", 'href="/a">plot</a></p>'),
    ],
)
def test_a_page_renders_what_the_airflow_ui_does(source, expected):
    """Apart from images that would be loaded from elsewhere."""
    assert expected in render_html(source, on_page=True)


@pytest.mark.parametrize(
    "source",
    [
        "//example.org/x",
        "/\\example.org/x",
        "</\t/example.org>",
        "HTTPS://example.org",
        "DATA:image/png;x",
        "x",
    ],
)
def test_an_image_is_loaded_only_from_the_pages_own_host(source):
    """A browser ignores tabs and reads a backslash as a slash, unless they are encoded."""
    for loaded in re.findall(r'<img src="([^"]*)"', render_html(f"![a]({source})", on_page=True)):
        assert re.match(r"/%(5C|09)", loaded)


def test_messages_keep_the_state_of_a_task_list_and_link_images():
    """They cannot show checkboxes, and have no host."""
    source = "- [x] done\n- [ ] ![plot](/x.png)"
    assert render_text(source) == "- [x] done\n- [ ] plot (/x.png)"
    assert "[x] done" in render_html(source)
    assert "<img" not in render_html(source)


@pytest.mark.parametrize(
    "value", ["https://example.org/a", "www.example.org", "WWW.example.org", "![a](/x.png)"]
)
def test_escaped_text_is_never_a_link_or_an_image(value):
    """Results and form values are escaped in this way."""
    assert render_html(escape_markdown(value), on_page=True) == f"<p>{value}</p>\n"


def test_bare_urls_are_links_with_linkify_3(monkeypatch):
    """It lacks a method that markdown-it-py calls."""
    monkeypatch.delattr("linkify_it.LinkifyIt.pretest", raising=False)
    monkeypatch.setattr(markdown, "_get_parser", markdown._get_parser.__wrapped__)
    assert 'href="https://www.example.org/bare"' in markdown.render_html("See www.example.org/bare")
