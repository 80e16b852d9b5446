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


def _cells(row: ElementTree.Element) -> list[str | float | None]:
    cells: list[str | float | None] = []
    for cell in row:
        assert cell.find(".//{*}f") is None
        cells += [None] * (ord(cell.attrib["r"][0]) - ord("A") - len(cells))
        text = re.sub("_x([0-9A-Fa-f]{4})_", lambda code: chr(int(code[1], 16)), "".join(cell.itertext()))
        cells.append(text if cell.get("t") == "inlineStr" else float(text))
    return cells
