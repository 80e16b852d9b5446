"""Lay out rendered Markdown as Prettier and mdformat do, so that they have nothing to change."""

from __future__ import annotations

import re

from airflow_handoff._utils.text import measure_width

#: Escapes of characters that cannot start any markup in their position. The last group is the character.
_NEEDLESS_ESCAPE = re.compile(
    r"\\\\|(?<=[^\W_])\\(_)(?=[^\W_])|(?<=[^|] )\\([*_])(?= [^|])|(?<=.)\\(#)(?=\w)|\\([!^@])"
)
_NEEDLESS_ENTITY = re.compile(r"&(amp|lt);(?= )|(?<=.)&(gt);")
_ENTITIES = {"amp": "&", "lt": "<", "gt": ">"}
_MIN_COLUMN_WIDTH = 3


def format_markdown(text: str) -> str:
    """Align the tables of the renderer's output, and remove the escapes that it does not need."""
    text = _NEEDLESS_ESCAPE.sub(lambda match: match[match.lastindex or 0], text)
    text = _NEEDLESS_ENTITY.sub(lambda match: _ENTITIES[match[1] or match[2]], text)
    return "\n\n".join(
        _align_table(block) if block.startswith("|") else block for block in text.split("\n\n")
    )


def _align_table(table: str) -> str:
    # A pipe within a cell is escaped, so it never follows a space.
    header, _rule, *rows = (line[2:-2].split(" | ") for line in table.split("\n"))
    widths = [
        max(_MIN_COLUMN_WIDTH, *map(measure_width, column)) for column in zip(header, *rows, strict=True)
    ]
    lines = []
    for row in (header, ["-" * width for width in widths], *rows):
        cells = [cell + " " * (width - measure_width(cell)) for cell, width in zip(row, widths, strict=True)]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
