"""Write cells to the sheets of an XLSX file, keeping only the current row in memory."""

from __future__ import annotations

import contextlib
import functools
import io
import re
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import IO, Any

from airflow_handoff._workbook.cells import Cell, convert_json_to_cell

MEDIA_TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
#: Excel's limit of rows below the heading.
MAX_ROWS = 1_048_575
#: Excel's limit of UTF-16 code units in a cell.
MAX_CELL_CODE_UNITS = 32_767
#: The width of a column whose content is unknown.
DEFAULT_COLUMN_WIDTH = 22
_TRUNCATION_NOTE = " [Truncated. The JSON export has the full text.]"
_SURROGATE = re.compile("[\ud800-\udfff]")


class Book:
    """An XLSX file that is being written. Create it with :func:`open_book`."""

    def __init__(self, book: Any) -> None:
        self._book = book
        self._title_counts = Counter[str]()
        self._heading_style = book.add_format({"bold": True, "bottom": 1})
        self._get_style = functools.cache(
            lambda number_format, **options: book.add_format({"num_format": number_format, **options})
        )
        # The format "@" keeps a cell as text even after a user edits it.
        self._text_style = self._get_style("@")
        #: The number of cells whose text was too long.
        self.truncated_cells = 0

    def add_sheet(self, title: str, columns: Sequence[tuple[str, int]]) -> Any:
        """Add a sheet with a row of headings. A repeated title gets a number.

        :param columns: The heading and the width of each column.
        """
        self._title_counts[title] += 1
        number = self._title_counts[title]
        if number > 1:
            title = f"{title} {number}"
        sheet = self._book.add_worksheet(title)
        sheet.freeze_panes(1, 0)
        sheet.autofilter(0, 0, MAX_ROWS, max(len(columns) - 1, 0))
        for column, (heading, width) in enumerate(columns):
            sheet.set_column(column, column, width)
            self._write_text(sheet, 0, column, heading, self._heading_style)
        return sheet

    def add_list_sheet(self, title: str, lines: Iterable[tuple[str, Cell]]) -> None:
        """Add a sheet with a label and a value in each row."""
        sheet = self._book.add_worksheet(title)
        sheet.set_column(0, 0, 56)
        sheet.set_column(1, 1, 100, self._get_style("General", align="left"))
        wrapping_style = self._get_style("@", text_wrap=True, valign="top")
        for row, (label, value) in enumerate(lines):
            self._write_text(sheet, row, 0, label, self._get_style("@", valign="top"))
            if isinstance(value, str):
                sheet.set_row(row, 15 * (1 + len(value) // 100))  # Not every program fits a row to its text.
                self._write_text(sheet, row, 1, value, wrapping_style)
            else:
                self._write_value(sheet, row, 1, value, align="left")

    def write_row(self, sheet: Any, row: int, cells: Iterable[Cell]) -> None:
        """Write the next row of a sheet."""
        for column, value in enumerate(cells):
            if not isinstance(value, str):
                self._write_value(sheet, row, column, value)
            elif value:
                self._write_text(sheet, row, column, value, self._text_style)

    def _write_value(self, sheet: Any, row: int, column: int, value: Cell, **style: str) -> None:
        if isinstance(value, date):
            number_format = "yyyy-mm-dd hh:mm:ss" if isinstance(value, datetime) else "yyyy-mm-dd"
            sheet.write_datetime(row, column, value, self._get_style(number_format, align="left", indent=1))
        elif isinstance(value, bool):
            sheet.write_boolean(row, column, value)
        else:
            number_format = _choose_number_format(value)
            sheet.write_number(row, column, value, self._get_style(number_format, **style))

    def _write_text(self, sheet: Any, row: int, column: int, text: str, style: Any) -> None:
        if not text.isascii():
            text = _SURROGATE.sub("\N{REPLACEMENT CHARACTER}", text)
        if text.startswith("<r>") and text.endswith("</r>"):
            # XlsxWriter would copy this string into the file as XML. It needs three parts to escape it.
            sheet.write_rich_string(
                row, column, "<", "r", self._truncate_text(text, MAX_CELL_CODE_UNITS // 8)[2:], style
            )
        elif text:
            sheet.write_string(row, column, self._truncate_text(text, MAX_CELL_CODE_UNITS), style)

    def _truncate_text(self, text: str, limit: int) -> str:
        """Shorten a string to *limit* code units."""
        if len(text) <= limit // 2:
            return text
        encoded = text.encode("utf-16-le")
        if len(encoded) <= 2 * limit:
            return text
        self.truncated_cells += 1
        return encoded[: 2 * (limit - len(_TRUNCATION_NOTE))].decode("utf-16-le", "ignore") + _TRUNCATION_NOTE


def _choose_number_format(value: Cell) -> str:
    if isinstance(value, float):
        return "General"
    if isinstance(value, Decimal):
        decimal_places = len(f"{value:f}".partition(".")[2])
        if decimal_places:
            return "#,##0." + "0" * decimal_places
    return "0"


class SheetWriter:
    """Rows with the same columns. They continue on a new sheet if one is full."""

    def __init__(self, book: Book, title: str, columns: Sequence[tuple[str, int]]) -> None:
        self._book = book
        self._add_sheet = functools.partial(book.add_sheet, title, columns)
        self._sheets = [self._add_sheet()]
        self.row_count = 0

    @property
    def title(self) -> str:
        """The names of its sheets."""
        return ", ".join(sheet.name for sheet in self._sheets)

    def append_row(self, cells: Iterable[Cell]) -> None:
        """Write a row."""
        if self.row_count == MAX_ROWS * len(self._sheets):
            self._sheets.append(self._add_sheet())
        self._book.write_row(self._sheets[-1], self.row_count % MAX_ROWS + 1, cells)
        self.row_count += 1


@contextlib.contextmanager
def open_book(file: IO[bytes]) -> Iterator[Book]:
    """Collect rows in a temporary directory, and write them to *file* unless the block raises."""
    import xlsxwriter

    with tempfile.TemporaryDirectory(prefix="handoff-export-") as folder:
        book = xlsxwriter.Workbook(file, {"constant_memory": True, "tmpdir": folder, "use_zip64": True})
        try:
            yield Book(book)
            book.close()
        finally:
            for sheet in book.worksheets():
                sheet.row_data_fh.close()


def render_xlsx(columns: Mapping[str, Any], rows: Iterable[Mapping[str, Any]]) -> bytes:
    """Return rows as a workbook with the sheet ``Rows``.

    :param columns: The JSON Schema format of each column, or ``None``.
    :raises OSError: If the temporary directory is not writable.
    """
    file = io.BytesIO()
    with open_book(file) as book:
        table = SheetWriter(book, "Rows", [(name, DEFAULT_COLUMN_WIDTH) for name in columns])
        for row in rows:
            table.append_row(
                convert_json_to_cell(row.get(name), text_format) for name, text_format in columns.items()
            )
    return file.getvalue()
