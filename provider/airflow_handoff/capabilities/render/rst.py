"""Render blocks as reStructuredText."""

from __future__ import annotations

import re

from airflow_handoff.capabilities.render.blocks import Block, Cell, Heading, Paragraph, TableBlock

_SPECIAL_CHARACTERS = re.compile(r"([\\`*_|])")
# At the start of a block these are bullets, enumerators, fields, comments, options or underlines.
_BLOCK_START = re.compile(r"(?=[^\w\s\\])|(?=\(?(?:[A-Za-z]|\w+|#)[.)](?:\s|$))")
_UNDERLINES = {2: "-", 3: "~"}


def render_rst(blocks: tuple[Block, ...]) -> str:
    """Render blocks as reStructuredText."""
    return "\n\n".join(_render_block(block) for block in blocks) + "\n"


def escape_rst(text: str) -> str:
    """Escape plain text for reStructuredText, including at the start of a block."""
    text = _SPECIAL_CHARACTERS.sub(r"\\\1", " ".join(text.split()))
    text = text.replace("::", ":\\:")
    if text and not text.strip("\\"):
        return "\\ " + text  # An invisible escaped space stops backslashes from forming an underline.
    if _BLOCK_START.match(text):
        return "\\" + text
    return text


def _render_block(block: Block) -> str:
    if isinstance(block, Heading):
        text = _render_inline(block)
        return f"{text}\n{_UNDERLINES[block.level] * len(text)}"
    if isinstance(block, Paragraph):
        return escape_rst(block.text)
    return _render_table(block)


def _render_table(table: TableBlock) -> str:
    lines = [".. list-table::", "   :header-rows: 1", ""]
    lines += _render_row(table.header)
    for row in table.rows:
        lines += _render_row(row.cells, strong=row.heading)
    return "\n".join(lines)


def _render_row(cells: tuple[Cell, ...], *, strong: bool = False) -> list[str]:
    lines = []
    for column, cell in enumerate(cells):
        text = _render_inline(cell)
        if strong and text:
            text = f"**{text}**"
        bullet = "*" if column == 0 else " "
        lines.append(f"   {bullet} - {text}".rstrip())
    return lines


def _render_inline(part: Cell | Heading) -> str:
    return f"``{part.text}``" if part.code else escape_rst(part.text)
