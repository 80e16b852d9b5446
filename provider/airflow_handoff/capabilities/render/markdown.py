"""Render blocks as Markdown that is compatible with GitHub and MyST."""

from __future__ import annotations

import re

from airflow_handoff.capabilities.render.blocks import Block, Cell, Heading, Paragraph, Table

_SPECIAL = re.compile(r"([\\`*_{}\[\]|~$#!^@])")


def to_markdown(blocks: tuple[Block, ...]) -> str:
    """Render blocks as Markdown."""
    return "\n\n".join(_block(block) for block in blocks) + "\n"


def escape(text: str) -> str:
    """Escape plain text for Markdown."""
    text = " ".join(text.split()).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return _SPECIAL.sub(r"\\\1", text)


def _block(block: Block) -> str:
    if isinstance(block, Heading):
        return f"{'#' * block.level} {_inline(block)}"
    if isinstance(block, Paragraph):
        text = escape(block.text)
        # Escape a start that would turn the paragraph into a list item or an underline.
        return re.sub(r"^(\d+)([.)])|^([-+=])", r"\1\\\2\3", text)
    return _table(block)


def _table(table: Table) -> str:
    lines = [_line(table.header), "|" + " --- |" * len(table.header)]
    for row in table.rows:
        if row.heading:
            heading_cell = Cell(row.cells[0].text)
            lines.append(_line((heading_cell, *row.cells[1:]), strong=True))
        else:
            lines.append(_line(row.cells))
    return "\n".join(lines)


def _line(cells: tuple[Cell, ...], *, strong: bool = False) -> str:
    cell_texts = []
    for cell in cells:
        text = _inline(cell)
        if strong and text:
            text = f"**{text}**"
        cell_texts.append(text)
    return "| " + " | ".join(cell_texts) + " |"


def _inline(part: Cell | Heading) -> str:
    return f"`{part.text}`" if part.code else escape(part.text)
