"""Read XLSX files in tests, without the library that wrote them."""

from __future__ import annotations

import re
import zipfile
from typing import IO
from xml.etree import ElementTree


def read_sheets(file: IO[bytes]) -> dict[str, list[list[str | float | None]]]:
    """Return the rows of each sheet. A formula fails the test."""
    with zipfile.ZipFile(file) as archive:
        sheets = ElementTree.fromstring(archive.read("xl/workbook.xml")).findall(".//{*}sheet")
        return {
            sheet.attrib["name"]: [
                _cells(row)
                for row in ElementTree.fromstring(archive.read(f"xl/worksheets/sheet{number}.xml")).findall(
                    ".//{*}row"
                )
            ]
            for number, sheet in enumerate(sheets, 1)
        }


def records(rows: list[list[str | float | None]]) -> list[dict]:
    """Return the rows below a sheet's heading, by column. Empty cells are omitted."""
    pairs = (zip(rows[0], row, strict=False) for row in rows[1:])
    return [{name: value for name, value in row if value is not None} for row in pairs]


def _cells(row: ElementTree.Element) -> list[str | float | None]:
    cells: list[str | float | None] = []
    for cell in row:
        assert cell.find(".//{*}f") is None
        letters = reversed(cell.attrib["r"].rstrip("0123456789"))
        column = sum(26**place * (ord(letter) - ord("A") + 1) for place, letter in enumerate(letters))
        cells += [None] * (column - 1 - len(cells))
        text = re.sub("_x([0-9A-Fa-f]{4})_", lambda code: chr(int(code[1], 16)), "".join(cell.itertext()))
        cells.append(text if cell.get("t") == "inlineStr" else float(text))
    return cells
