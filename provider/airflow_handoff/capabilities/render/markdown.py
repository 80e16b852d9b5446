"""Render blocks as Markdown that is compatible with GitHub and MyST."""

from __future__ import annotations

import re

from airflow_handoff.capabilities.render.blocks import Block, Cell, Heading, Paragraph, TableBlock

_SPECIAL_CHARACTERS = re.compile(r"([\\`*_{}\[\]|~$#!^@]|(?<=\b[wW]{3})\.)")
#: A URL without the punctuation that follows it, or an email address.
_ADDRESS = re.compile(
    r"(\bhttps?://[^\s<>|\\`]*[^\s<>|\\`.,:;!?'\")\]]|\b[\w.+-]+@[a-z\d-]+(?:\.[a-z\d-]+)*\.[a-z]+\b)",
    re.ASCII | re.IGNORECASE,
)


def render_markdown(blocks: tuple[Block, ...]) -> str:
    """Render blocks as Markdown."""
    return "\n\n".join(_render_block(block) for block in blocks) + "\n"


def escape_markdown(text: str) -> str:
    """Escape plain text for Markdown. Addresses become autolinks, because markdownlint rewrites bare ones."""
    parts = _ADDRESS.split(" ".join(text.split()))  # Every second part is an address.
    return "".join(f"<{part}>" if index % 2 else _escape_characters(part) for index, part in enumerate(parts))


def _escape_characters(text: str) -> str:
    text = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return _SPECIAL_CHARACTERS.sub(r"\\\1", text)


def _render_block(block: Block) -> str:
    if isinstance(block, Heading):
        return f"{'#' * block.level} {_render_inline(block)}"
    if isinstance(block, Paragraph):
        text = escape_markdown(block.text)
        # Escape a start that would turn the paragraph into a list item or an underline.
        return re.sub(r"^(\d+)([.)])|^([-+=])", r"\1\\\2\3", text)
    return _render_table(block)


def _render_table(table: TableBlock) -> str:
    lines = [_render_row(table.header), "|" + " --- |" * len(table.header)]
    for row in table.rows:
        lines.append(_render_row(row.cells, strong=row.heading))
    return "\n".join(lines)


def _render_row(cells: tuple[Cell, ...], *, strong: bool = False) -> str:
    cell_texts = []
    for cell in cells:
        text = _render_inline(cell)
        if strong and text:
            text = f"**{text}**"
        cell_texts.append(text)
    return "| " + " | ".join(cell_texts) + " |"


def _render_inline(part: Cell | Heading) -> str:
    return f"`{part.text}`" if part.code else escape_markdown(part.text)
