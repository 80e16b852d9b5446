"""Test the layout in which tables are written to files."""

from __future__ import annotations

from random import Random

from markdown_it import MarkdownIt

from airflow_handoff.capabilities.comparison import has_same_content
from airflow_handoff.capabilities.layout import format_markdown
from airflow_handoff.capabilities.render.blocks import Cell, Paragraph, Row, TableBlock
from airflow_handoff.capabilities.render.markdown import render_markdown


def test_layout_is_that_of_prettier_and_mdformat() -> None:
    """Neither changes this text, so a commit passes after one rewrite."""
    rows = (Row((Cell("✓"), Cell("up_for_retry | #1 & @task > 2 * 3"))), Row((Cell("日本語"), Cell(""))))
    assert format_markdown(render_markdown((TableBlock((Cell("A"), Cell("B")), rows),)).rstrip()) == (
        "| A      | B                                  |\n"
        "| ------ | ---------------------------------- |\n"
        "| ✓      | up_for_retry \\| #1 & @task > 2 * 3 |\n"
        "| 日本語 |                                    |"
    )


def test_layout_keeps_the_meaning() -> None:
    """Any text is still shown as it is, and its table is up to date."""
    random = Random(1)
    parser = MarkdownIt("commonmark").enable(["table", "strikethrough"])
    for _ in range(300):
        text = "x" * random.randint(0, 1) + "".join(random.choices("ab1   \\`*_[]()|~#!^@<>&;-", k=8)) + "."
        table = TableBlock((Cell(""), Cell(text)), (Row((Cell(text), Cell("")), heading=True),))
        rendered = render_markdown((table, Paragraph(text))).rstrip()
        formatted = format_markdown(rendered)
        assert parser.render(formatted) == parser.render(rendered), text
        assert has_same_content(formatted, rendered, "md"), text
