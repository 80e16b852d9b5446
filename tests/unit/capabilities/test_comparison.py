"""Test that a formatter's layout is up to date, and that a change of content is not."""

from __future__ import annotations

import pytest

from airflow_handoff.capabilities.comparison import has_same_content
from airflow_handoff.capabilities.render.markdown import escape_markdown

MARKDOWN = """\
## States

| Dimension | Note |
| --- | --- |
| **Tasks** |  |
| `success` | a\\_b \\| \\#1 &amp; \\*c\\* &lt;d&gt; https://example.org |

A legend of two sentences. It is long."""
HTML = """\
<!doctype html>
<meta charset="utf-8">
<style>td { padding: .4rem; }</style>
<td><span title="a &quot;b&quot;">it&#x27;s so</span></td>"""


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("| Dimension | Note |\n| --- | --- |", "| Dimension   | Note    |\n| :---------- | ------: |"),
        ("| Dimension | Note |\n| --- | --- |", "Dimension|Note\n-|-"),
        ("| **Tasks** |  |", "| __Tasks__ | |"),
        ("a\\_b \\| \\#1 &amp;", "a_b \\| #1 &"),
        ("&lt;d&gt; https://example.org", "\\<d> <https://example.org>"),
        ("sentences. It", "sentences.\nIt"),
        ("## States\n\n", "\n\n## States ##\n"),
        ("## States\n", "States\n------\n\n\n"),
    ],
)
def test_markdown_layout_is_ignored(old: str, new: str) -> None:
    """These are the changes of Prettier, mdformat and markdownlint."""
    assert old in MARKDOWN
    assert has_same_content(MARKDOWN.replace(old, new), MARKDOWN, "md")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("`success`", "`failed`"),
        ("`success`", "success"),
        ("**Tasks** |  |", " | **Tasks** |"),
        ("**Tasks** |  |", "**Tasks** | ✓ |"),
        ("| **Tasks** |  |\n", ""),
        ("| **Tasks** |  |\n", "| **Tasks** |  |\n\n"),
        ("| --- | --- |\n", ""),
        ("| --- | --- |\n", "| --- |\n"),
        ("\\|", "|"),
        ("\\*c\\*", "*c*"),
        ("&lt;d&gt;", "<d>"),
        ("\n\nA legend", "\nA legend"),
        ("It is long.", "It is long.\n\nMore."),
        ("It is", "Itis"),
        ("## ", "### "),
    ],
)
def test_markdown_content_is_compared(old: str, new: str) -> None:
    """Each of these changes what a reader sees."""
    assert not has_same_content(MARKDOWN.replace(old, new), MARKDOWN, "md")


def test_html_and_json() -> None:
    """Prettier also formats the complete files."""
    formatted = (
        '<!doctype html>\r\n<meta charset="utf-8" />\n<style>\n  td {\n    padding: 0.4rem;\n  }\n</style>\n'
        "<td>\n  <span title='a \"b\"'\n    >it&#x27;s\n    so</span\n  >\n</td>\n"
    )
    assert has_same_content(formatted, HTML, "html")
    assert not has_same_content(formatted.replace("so<", "not<"), HTML, "html")
    assert not has_same_content(formatted.replace("0.4", "0.5"), HTML, "html")
    assert has_same_content('{ "a": [1, 2] }', '{\n  "a": [\n    1,\n    2\n  ]\n}\n', "json")
    assert not has_same_content('{"a": [2, 1]}', '{"a": [1, 2]}', "json")
    assert not has_same_content('{"a": [1, 2]', '{"a": [1, 2]}', "json")


@pytest.mark.parametrize(
    ("note", "rendered", "earlier"),
    [
        ("(https://example.org/a_b#c).", "(<https://example.org/a_b#c>).", r"(https://example.org/a\_b\#c)."),
        ("ask ada_b@example.org.", "ask <ada_b@example.org>.", r"ask ada\_b\@example.org."),
        ("www.example.org", r"www\.example.org", "www.example.org"),
        ("sdk@1.2.0", r"sdk\@1.2.0", r"sdk\@1.2.0"),
    ],
)
def test_addresses_are_never_bare(note: str, rendered: str, earlier: str) -> None:
    """``markdownlint --fix`` would rewrite them. A table of an earlier release is still up to date."""
    assert escape_markdown(note) == rendered
    assert has_same_content(earlier, rendered, "md")
