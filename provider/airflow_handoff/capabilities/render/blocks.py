"""Format-independent headings, paragraphs and tables."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias


@dataclass(frozen=True)
class Cell:
    """
    A table cell.

    :param text: One line of plain text, which each renderer escapes.
    :param code: Whether to format the text as code.
    :param css_class: An optional CSS class.
    :param title: A tooltip, for formats that support one.
    """

    text: str
    code: bool = False
    css_class: str = ""
    title: str = ""


@dataclass(frozen=True)
class Row:
    """
    A table row.

    :param cells: One cell per column.
    :param heading: Whether the first cell is a group heading and the others are empty.
    """

    cells: tuple[Cell, ...]
    heading: bool = False


@dataclass(frozen=True)
class TableBlock:
    """A table with a header row."""

    header: tuple[Cell, ...]
    rows: tuple[Row, ...]


@dataclass(frozen=True)
class Heading:
    """
    A heading.

    :param level: 2 or 3.
    :param code: Whether to format the text as code.
    """

    text: str
    level: int = 2
    code: bool = False


@dataclass(frozen=True)
class Paragraph:
    """A paragraph of plain text."""

    text: str


Block: TypeAlias = TableBlock | Heading | Paragraph
