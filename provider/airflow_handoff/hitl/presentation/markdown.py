"""Render the Markdown body of a request for pages, emails and chat messages."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Iterator, Sequence
from html import escape
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urljoin

from airflow_handoff._utils.text import measure_width
from airflow_handoff.hitl.presentation.addresses import is_web_address
from airflow_handoff.hitl.question_parts import MAX_BODY_CHARS

if TYPE_CHECKING:
    from markdown_it import MarkdownIt
    from markdown_it.token import Token
    from markdown_it.tree import SyntaxTreeNode

#: Longer input is truncated before parsing.
MAX_CHARS = MAX_BODY_CHARS
#: The parser drops blocks that are nested more deeply.
MAX_NESTING = 20
#: Wider tables are rendered one cell per line, because email and chat clients wrap long lines.
MAX_TABLE_WIDTH_CHARS = 76
_NUMBER = re.compile(r"[-+]?[\d.,' ]*\d")
#: Markdown requires a header row, so key-value tables have an empty one.
_BLANK_HEAD = re.compile(r"<thead>\s*<tr>\s*(?:<th></th>\s*)+</tr>\s*</thead>\s*")
#: On a phone, the rows of a table with this many columns are stacked. Scrolling would cut off a number.
_STACKED_COLUMNS = 4
#: On a page, a longer table scrolls instead, with its header in view.
MAX_UNSCROLLED_ROWS = 5
_MAX_SHORT_CELL_CHARS = 24
_TABLE = re.compile(r"<table[^>]*>(.*?)</table>", re.DOTALL)
_SHORT_NUMBER = re.compile(r"-?\d[\d.,'\u2019\u00a0\u202f]{0,30}")
#: An address without a scheme, after ``www.``. Other bare names, such as ``model.py``, are not links.
_AFTER_WWW = re.compile(r"[\w-]+(?:\.[\w-]+)+(?:/[^\s<]*[^\s<.,:;!?)])?")
_MAX_ADDRESS_CHARS = 10_000
#: A path on the host that serves the page.
OWN_HOST = re.compile(r"/(?![/\\])")
_SCHEME = re.compile(r"[a-zA-Z][\w+.-]*:")
#: Longer code blocks are not highlighted, because some lexers take quadratic time.
_MAX_HIGHLIGHTED_CHARS = 5_000
#: The languages that are highlighted.
_LANGUAGES = frozenset({"sql", "json", "yaml", "yml", "python", "py", "bash", "sh", "shell", "diff"})


@functools.cache
def _get_parser(*, for_html: bool = False, on_page: bool = False) -> MarkdownIt:
    from markdown_it import MarkdownIt

    # Email clients remove checkboxes and have no stylesheet for code, so only pages get them.
    options = {
        "html": False,
        "maxNesting": MAX_NESTING,
        "breaks": True,
        "linkify": for_html,
        "tasklists": on_page,
    }
    highlighter = _highlight_code if on_page else None
    parser = MarkdownIt("commonmark", {**options, "highlight": highlighter})
    parser.enable(["table", "strikethrough"]).disable(["html_block", "html_inline"])
    # A URL is shown as it was written, without decoding percent signs or Punycode.
    parser.normalizeLinkText = lambda link: link  # type: ignore[method-assign]
    if on_page:
        encode_link = parser.normalizeLink
        parser.normalizeLink = lambda url: url if is_web_address(url) else encode_link(url)  # type: ignore[method-assign]
    if for_html and parser.linkify is not None:
        parser.enable("linkify")
        if not hasattr(parser.linkify, "pretest"):
            # linkify-it-py 3 has removed this shortcut, and the patterns that the inline rule reads. The core
            # rule finds the same URLs, unless they contain Markdown syntax.
            parser.linkify.pretest = lambda _text: True  # type: ignore[attr-defined]
            parser.inline.ruler.disable("linkify")
        parser.linkify.set({"fuzzy_link": False, "fuzzy_email": False})
        for scheme in ("//", "ftp:", "mailto:"):
            parser.linkify.add(scheme, None)
        rule = _WwwRule()
        parser.linkify.add("www.", {"validate": rule.measure_address, "normalize": rule.add_scheme})
    return parser


class _WwwRule:
    """Links that start with ``www.``. Only methods get the same arguments from linkify-it-py 2 and 3."""

    def measure_address(self, text: str, position: int) -> int:
        address = _AFTER_WWW.match(text, position, position + _MAX_ADDRESS_CHARS)
        return len(address[0]) if address else 0

    def add_scheme(self, match: Any) -> None:
        match.url = f"https://{match.url}"


def _highlight_code(code: str, language: str, _attributes: str) -> str:
    """Return a code block as HTML, or nothing to have it escaped as plain text."""
    if language.lower() not in _LANGUAGES or len(code) > _MAX_HIGHLIGHTED_CHARS:
        return ""
    from pygments import highlight  # type: ignore[import-untyped]
    from pygments.formatters import HtmlFormatter  # type: ignore[import-untyped]
    from pygments.lexers import get_lexer_by_name  # type: ignore[import-untyped]

    lexer = get_lexer_by_name(language.replace("yml", "yaml"), stripnl=False)
    return str(highlight(code, lexer, HtmlFormatter(nowrap=True, classprefix="code-")))


def _replace_images(parts: Sequence[Token], *, on_page: bool) -> Iterator[Token]:
    """Replace images with links, unless the page's own host serves them. Others could track readers."""
    from markdown_it.token import Token

    link_depth = 0
    for part in parts:
        link_depth += {"link_open": 1, "link_close": -1}.get(part.type, 0)
        source = str(part.attrs.get("src", ""))
        if part.type != "image" or (on_page and OWN_HOST.match(source)):
            yield part
            continue
        is_data = source.lower().startswith("data:")
        name = "".join(child.content for child in part.children or ())
        if not name:
            name = "Image" if is_data else source
        label = Token("text", "", 0, content=name)
        if is_data or link_depth:
            yield label
        else:
            yield Token("link_open", "a", 1, attrs={"href": source})
            yield label
            yield Token("link_close", "a", -1)


def _resolve_links(tokens: Sequence[Token], base_url: str) -> None:
    """Make relative links and images absolute, as a browser would on the page at *base_url*."""
    for part in (part for token in tokens for part in token.children or ()):
        for name in part.attrs.keys() & {"href", "src"}:
            target = str(part.attrs[name])
            if target and not _SCHEME.match(target):
                with contextlib.suppress(ValueError):
                    part.attrs[name] = urljoin(base_url, target)


def render_html(
    text: str | None, limit: int | None = MAX_CHARS, *, on_page: bool = False, base_url: str = ""
) -> str:
    """Render up to *limit* characters of Markdown as safe HTML. Raw HTML in the input is escaped.

    :param on_page: Whether the API server serves the HTML, with Handoff's stylesheet.
    :param base_url: The URL that links are relative to, for a message.
    """
    if not text:
        return ""
    parser = _get_parser(for_html=True, on_page=on_page)
    tokens = parser.parse(text[:limit])
    if base_url:
        _resolve_links(tokens, base_url)
    for token in tokens:
        if token.children:
            token.children = list(_replace_images(token.children, on_page=on_page))
    _annotate_tables(tokens)
    if on_page:
        _mark_long_cells(tokens)
    html = _BLANK_HEAD.sub("", parser.renderer.render(tokens, parser.options, {}))
    # The pages' Content-Security-Policy forbids inline styles.
    html = re.sub(r'(<t[hd]) style="text-align:(\w+)"', r'\1 align="\2"', html)
    if on_page:
        html = _TABLE.sub(_wrap_long_table, html)
    # Do not leak the page's URL to linked sites.
    return html.replace("<a href=", '<a rel="noopener noreferrer nofollow" target="_blank" href=')


def _wrap_long_table(table: re.Match[str]) -> str:
    if "<thead>" not in table[1] or table[1].count("<tr>") <= MAX_UNSCROLLED_ROWS + 1:
        return table[0]
    frame = '<div class="scroll" role="group" aria-label="Table" tabindex="0">'
    rows = re.sub(r'<span class="column" hidden>[^<]*</span>', "", table[1])
    return f'{frame}<table class="grid">{rows}</table></div>'


def _mark_long_cells(tokens: Sequence[Token]) -> None:
    """Mark the cells that keep their line breaks, and that may break a word so that other cells need not."""
    for token, content in pairwise(tokens):
        if token.type == "td_open" and (
            len(content.content) > _MAX_SHORT_CELL_CHARS or "&#10;" in content.content
        ):
            token.attrSet("class", "long-text")


def _annotate_tables(tokens: Sequence[Token]) -> None:
    """Keep numbers on one line, and give each cell of a wide table a hidden copy of its column's name."""
    from markdown_it.token import Token

    table = None
    column = 0
    names = list[str]()
    for token, content in pairwise(tokens):
        if token.type == "table_open":
            table = token
            column = 0
            names = []
        elif token.type == "th_open":
            names.append(escape("".join(part.content for part in content.children or ())))
        elif token.type == "td_open" and table is not None:
            if _SHORT_NUMBER.fullmatch(content.content):
                token.attrSet("nowrap", "")
            if len(names) >= _STACKED_COLUMNS:
                table.attrSet("class", "wide")
                label = f'<span class="column" hidden>{names[column % len(names)]} </span>'
                content.children = [Token("html_inline", "", 0, content=label), *(content.children or ())]
            column += 1


#: A line that starts with a word, does not number a list, and has no character that can begin inline markup.
#: An underscore within a word cannot.
_LINE = r"(?!\d+[.)](?!\S))[^\W_](?:[^\x00-\x1f\\*_`~\[<&]|& |(?<=[^\W_])_+(?=[^\W_]))*(?<!\s)"
_PARAGRAPH = rf"{_LINE}(?:\n{_LINE})*"
#: Two lists with a blank line between them would be rendered as one.
_LIST = rf"- {_LINE}(?:\n- {_LINE})*(?!\n\n- )"
#: Paragraphs and simple lists, which read the same as plain text.
_WITHOUT_MARKUP = re.compile(rf"(?:(?:{_PARAGRAPH}|{_LIST})(?:\n\n(?=.)|\Z))+")


def render_text(
    text: str | None, limit: int | None = MAX_CHARS, *, aligned: bool = True, base_url: str = ""
) -> str:
    """Render up to *limit* characters of Markdown as plain text.

    :param aligned: Whether to pad the columns of tables, which needs a monospaced font.
    :param base_url: The URL that links are relative to, for a message.
    """
    if not text:
        return ""
    # Parsing takes a hundred times as long, and an export converts the body of every request.
    plain_text = text[:limit].strip("\n")
    if _WITHOUT_MARKUP.fullmatch(plain_text):
        return plain_text
    from markdown_it.tree import SyntaxTreeNode

    tokens = _get_parser().parse(text[:limit])
    if base_url:
        _resolve_links(tokens, base_url)
    for token in tokens:
        token.meta["aligned"] = aligned
    return _render_blocks(SyntaxTreeNode(tokens))


class _Block(NamedTuple):
    """A top-level block of Markdown, and its range of lines."""

    kind: str
    start: int
    end: int


def split_tables(text: str, max_rows: int, note: str = "") -> tuple[str, str]:
    """Replace each table that has more rows by their number and *note*. Also return those tables."""
    lines = re.split(r"\r\n?|\n", text)
    long_tables: list[str] = []
    blocks = [
        _Block(token.type, *token.map) for token in _get_parser().parse(text) if not token.level and token.map
    ]
    # Go backwards, so that a replacement does not move the blocks that are left.
    for previous, block in reversed(list(pairwise([_Block(kind="", start=0, end=0), *blocks]))):
        row_count = block.end - block.start - 2  # The header takes two lines.
        if block.kind == "table_open" and row_count > max_rows and lines[block.start].strip("| "):
            follows_bold_line = previous.end == previous.start + 1 and lines[previous.start].startswith("**")
            has_title = previous.kind == "heading_open" or follows_bold_line
            start = previous.start if has_title else block.start
            long_tables.insert(0, "\n".join(lines[start : block.end]))
            lines[block.start : block.end] = ["", f"{row_count:,} rows{note}", ""]
    return "\n".join(lines), "\n\n".join(long_tables)


def render_preview(text: str | None) -> str:
    """Flatten Markdown to one line. Table cells are labelled with their column."""
    from markdown_it.tree import SyntaxTreeNode

    parts: list[str] = []
    for node in SyntaxTreeNode(_get_parser().parse(text or "")).children:
        if node.type == "table":
            head, *body = _read_cells(node)
            if any(head):
                parts += [", ".join(_label_cells(head, row)) for row in body]
            else:
                parts += [": ".join(row) for row in body]
        elif node.type != "hr":
            parts.append(_render_block(node))
    return " ".join(" · ".join(parts).split()).replace(": · ", ": ")


def _label_cells(head: Sequence[str], row: Sequence[str]) -> list[str]:
    return [f"{name}: {cell}" for name, cell in zip(head, row, strict=True)]


def _render_blocks(parent: SyntaxTreeNode, separator: str = "\n\n") -> str:
    return separator.join(filter(None, map(_render_block, parent.children)))


def _render_block(node: SyntaxTreeNode) -> str:
    match node.type:
        case "fence" | "code_block":
            return _indent_lines(node.content.rstrip("\n"), "    ", "    ")
        case "blockquote":
            return _indent_lines(_render_blocks(node), "> ", "> ")
        case "bullet_list" | "ordered_list":
            items = []
            for number, item in enumerate(node.children, int(node.attrs.get("start", 1))):
                marker = f"{number}. " if node.type == "ordered_list" else "- "
                items.append(_indent_lines(_render_blocks(item, "\n"), marker, " " * len(marker)))
            return "\n".join(items)
        case "table":
            return _render_table(_read_cells(node), node.meta.get("aligned", True))
        case "hr":
            return "-" * 20
        case _:
            return _render_inline(node)


def _read_cells(table: SyntaxTreeNode) -> list[list[str]]:
    return [
        [_render_inline(cell) for cell in row.children] for part in table.children for row in part.children
    ]


def _indent_lines(text: str, first_prefix: str, other_prefix: str) -> str:
    return first_prefix + text.replace("\n", f"\n{other_prefix}")


def _render_inline(node: SyntaxTreeNode) -> str:
    """Return the text of a paragraph, a heading, a cell or a part of one."""
    if node.type in ("softbreak", "hardbreak"):
        return "\n"
    if node.type == "image":
        name = "".join(map(_render_inline, node.children))
        source = str(node.attrs["src"])
        if source.lower().startswith("data:"):
            return name
        return f"{name} ({source})".lstrip()
    if not node.children:
        return node.content if node.type in ("text", "code_inline") else ""
    text = "".join(map(_render_inline, node.children))
    if node.type == "link":
        url = str(node.attrs.get("href", ""))
        if url.removeprefix("mailto:") not in ("", text):
            return f"{text} ({url})"
    return text


def _render_table(rows: Sequence[Sequence[str]], aligned: bool) -> str:
    """Format a table in columns, or one cell per line if it is too wide."""
    rows = [[" ".join(cell.split()) for cell in row] for row in rows]
    widths = [max(map(measure_width, column)) for column in zip(*rows, strict=True)]
    head, *body = rows
    if not any(head):
        return "\n".join(": ".join(row) for row in body)
    if body and sum(widths) + 2 * (len(widths) - 1) > MAX_TABLE_WIDTH_CHARS:
        labelled_rows = ["\n".join(_label_cells(head, row)) for row in body]
        return "\n\n".join(f"Row {number}\n{row}" for number, row in enumerate(labelled_rows, 1))
    if not aligned:
        return "\n".join(" | ".join(row) for row in rows)
    # Numeric columns are right-aligned.
    is_numeric = [False] * len(head)
    if body:
        is_numeric = [all(map(_NUMBER.fullmatch, column)) for column in zip(*body, strict=True)]
    lines = [head, ["-" * width for width in widths], *body]
    return "\n".join("  ".join(map(_pad_cell, line, widths, is_numeric)).rstrip() for line in lines)


def _pad_cell(cell: str, width: int, align_right: bool) -> str:
    padding = " " * (width - measure_width(cell))
    return padding + cell if align_right else cell + padding
