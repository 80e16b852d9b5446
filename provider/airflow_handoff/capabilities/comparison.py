"""
Compare generated text with a file's, ignoring what formatters such as Prettier and mdformat change.

These functions read only what Handoff renders. A full parser would take longer than the rest of the hook.
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from itertools import zip_longest

_BLANK_LINES = re.compile(r"\n{2,}")
_HEADING = re.compile(r"^(#{1,6}) +(.*?)(?: +#+)?$", re.MULTILINE)
_UNDERLINED_HEADING = re.compile(r"^(.+)\n-+$", re.MULTILINE)
_TABLE_RULE = re.compile(r"[ \t:-]*\|[ \t:|-]*")
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_ESCAPE = re.compile(r"\\([!-/:-@\[-`{-~])|&#?\w+;")
_STRONG = re.compile(r"^__(.+)__$")
_AUTOLINK = re.compile(r"(?<!\\)<((?:\w+://|www\.|[\w.+-]+@)[^\s<>]+)>")
_PUNCTUATION = re.compile(r"[!-/:-@\[-`{-~]")
#: Code, emphasis, a tag or a link, each of which is plain text if it is escaped.
_MARKUP = re.compile(
    r"`.+`|\*\S(?:.*\S)?\*|(?<!\w)_+[^\s_](?:.*\S)?_(?!\w)|~~.+~~|</?[A-Za-z].*>|\[.*\]\(.*\)"
)

_STYLESHEET = re.compile(r"(?<=<style>).*?(?=</style>)", re.DOTALL)
_CSS_LAYOUT = re.compile(r"[\s;]|\b0(?=\.)")
_HTML_LAYOUT = ((" />", ">"), (" >", ">"), ("> ", ">"), (" <", "<"), ("<!DOCTYPE", "<!doctype"))
_HTML_QUOTES = ("&quot;", "&#x27;", "&apos;", "'")


def has_same_content(current: str, expected: str, output_format: str) -> bool:
    """Return whether two texts differ only in layout. Markdown must be without indentation."""
    if current.strip() == expected.strip():
        return True
    if output_format == "md":
        return _has_same_markdown(current, expected)
    if output_format == "html":
        return _normalize_html(current) == _normalize_html(expected)
    if output_format == "json":
        return _has_same_json(current, expected)
    return _list_rst_lines(current) == _list_rst_lines(expected)


def _has_same_markdown(current: str, expected: str) -> bool:
    missing_row: list[str] = []
    rows = zip_longest(_iter_markdown_rows(current), _iter_markdown_rows(expected), fillvalue=missing_row)
    for current_row, expected_row in rows:
        if current_row == expected_row:
            continue
        if len(current_row) != len(expected_row):
            return False
        for current_cell, expected_cell in zip(current_row, expected_row, strict=True):
            if current_cell != expected_cell and _read_inline(current_cell) != _read_inline(expected_cell):
                return False
    return True


def _iter_markdown_rows(text: str) -> Iterator[list[str]]:
    """Yield the kind and the cells of each table row. A heading or a paragraph is a row with one cell."""
    text = _UNDERLINED_HEADING.sub(r"## \1", text)
    text = _HEADING.sub(r"\n\1 \2\n", text)
    for block in _BLANK_LINES.split(text.strip()):
        lines = block.split("\n")
        if len(lines) > 1 and _TABLE_RULE.fullmatch(lines[1]):
            yield ["header", *_split_cells(lines[0])]
            yield ["rule", str(len(_split_cells(lines[1])))]
            for line in lines[2:]:
                yield ["row", *_split_cells(line)]
        else:
            yield ["text", " ".join(lines)]


def _split_cells(line: str) -> list[str]:
    """Return the cells of a row. The outer borders and empty cells at the end are optional."""
    line = line.removeprefix("|")
    parts = _CELL_BORDER.split(line) if "\\" in line else line.split("|")
    cells = [part.strip() for part in parts]
    while cells and not cells[-1]:
        cells.pop()
    return cells


def _read_inline(text: str) -> tuple[str, bool]:
    """Return the text without its escapes, and whether it has markup."""
    text = _STRONG.sub(r"**\1**", " ".join(text.split()))
    text = _AUTOLINK.sub(lambda link: _PUNCTUATION.sub(r"\\\g<0>", link[1]), text)  # Its text is literal.
    has_markup = _MARKUP.search(_ESCAPE.sub("x", text)) is not None
    return _ESCAPE.sub(lambda escape: escape[1] or html.unescape(escape[0]), text), has_markup


def _normalize_html(text: str) -> str:
    text = _STYLESHEET.sub(lambda stylesheet: _CSS_LAYOUT.sub("", stylesheet[0]), text, count=1)
    text = " ".join(text.removeprefix("\N{BYTE ORDER MARK}").split())
    for formatted, plain in _HTML_LAYOUT:
        text = text.replace(formatted, plain)
    for quote in _HTML_QUOTES:
        text = text.replace(quote, '"')
    return text


def _has_same_json(current: str, expected: str) -> bool:
    try:
        return bool(json.loads(current.removeprefix("\N{BYTE ORDER MARK}")) == json.loads(expected))
    except (ValueError, RecursionError):
        return False


def _list_rst_lines(text: str) -> list[str]:
    """Return the lines, with one blank line between blocks. Indentation is significant."""
    return _BLANK_LINES.sub("\n\n", text.strip("\n")).split("\n")
