"""Write the export for auditors as an XLSX file, for both the History page and the CLI."""

from __future__ import annotations

import contextlib
import json
import re
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timezone
from typing import IO, Any

from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl import channels

MEDIA_TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
#: The heading and width of the column for each field of a full audit entry.
COLUMNS = {
    "when": ("Time (UTC)", 20),
    "dag_id": ("Dag", 20),
    "run_id": ("Run", 24),
    "task_id": ("Task", 16),
    "subject": ("Subject", 36),
    "requester": ("Requester", 16),
    "decision": ("Decision", 13),
    "who": ("Approver", 16),
    "for_whom": ("On behalf of", 16),
    "channel": ("Channel", 14),
    "chosen_options": ("Option", 12),
    "comment": ("Comment", 36),
    "counted": ("Counted", 11),
    "outcome": ("Outcome", 16),
    "values": ("Values", 40),
    "body": ("Body", 40),
    "truncated": ("Truncated", 12),
    "dag_version": ("Dag version", 14),
    "bundle_version": ("Bundle version", 20),
    "map_index": ("Map index", 13),
    "iteration": ("Iteration", 11),
    "try_number": ("Attempt", 11),
}
_FILTERS = {
    **{name: COLUMNS[name][0] for name in ("dag_id", "run_id", "task_id", "map_index", "iteration")},
    **{"since": "From", "until": "To", "search": "Search", "dag_id_contains": "Dag contains"},
}
#: Excel's limits: rows per sheet below the heading, and UTF-16 code units per cell.
MAX_ROWS, MAX_CELL = 1_048_575, 32_767
_TRUNCATED = " [Truncated. The JSON export has the full text.]"
_SURROGATE = re.compile("[\ud800-\udfff]")


class Workbook:
    """A workbook that keeps only the current row in memory. Create it with :func:`writing`."""

    def __init__(self, book: Any) -> None:
        self._book, self._sheets, self._rows = book, 0, 0
        self._heading = book.add_format({"bold": True, "bottom": 1})
        # The format "@" keeps a cell as text even after a user edits it.
        self._text = book.add_format({"num_format": "@"})
        self._time = book.add_format({"num_format": "yyyy-mm-dd hh:mm:ss", "align": "left"})
        self._add_sheet()

    def add(self, entries: Iterable[Mapping[str, Any]]) -> None:
        """Append entries of ``/v1/audit?full=true``."""
        for entry in entries:
            if self._rows == MAX_ROWS:
                self._add_sheet()
            self._rows += 1
            for column, name in enumerate(COLUMNS):
                self._write(column, _cell(name, entry.get(name)))

    def describe(self, filters: Mapping[str, Any], withheld: str | None) -> None:
        """Add a last sheet with the query parameters, so that the reader knows what the export omits."""
        self._sheet = self._book.add_worksheet("About")
        self._sheet.set_column(0, 0, 20)
        self._sheet.set_column(1, 1, 100)
        given = {name for name, value in filters.items() if value not in (None, "")}
        facts = [("Exported at", datetime.now(timezone.utc).isoformat(timespec="seconds"))]
        facts += [(label, str(filters[name])) for name, label in _FILTERS.items() if name in given]
        facts += [("Incomplete", withheld)] if withheld else []
        for row, (label, text) in enumerate(facts):
            self._rows = row
            self._write(0, label)
            self._write(1, text)

    def _add_sheet(self) -> None:
        self._sheets, self._rows = self._sheets + 1, 0
        self._sheet = self._book.add_worksheet("Decisions" + f" {self._sheets}" * (self._sheets > 1))
        self._sheet.freeze_panes(1, 0)
        self._sheet.autofilter(0, 0, MAX_ROWS, len(COLUMNS) - 1)
        for column, (heading, width) in enumerate(COLUMNS.values()):
            self._sheet.set_column(column, column, width)
            self._sheet.write_string(0, column, heading, self._heading)

    def _write(self, column: int, value: datetime | int | str) -> None:
        if isinstance(value, datetime):
            self._sheet.write_datetime(self._rows, column, value, self._time)
        elif isinstance(value, int):
            self._sheet.write_number(self._rows, column, value)
        elif value.startswith("<r>") and value.endswith("</r>"):
            # XlsxWriter would copy this string into the file as XML. It needs three parts to escape it.
            parts = ("<", "r", _fitted(value, MAX_CELL // 8)[2:])
            self._sheet.write_rich_string(self._rows, column, *parts, self._text)
        elif value:
            self._sheet.write_string(self._rows, column, _fitted(value, MAX_CELL), self._text)


@contextlib.contextmanager
def writing(file: IO[bytes]) -> Iterator[Workbook]:
    """Collect rows in a temporary directory, and write them to *file* unless the block raises."""
    library = require_library()
    with tempfile.TemporaryDirectory(prefix="handoff-export-") as folder:
        book = library.Workbook(file, {"constant_memory": True, "tmpdir": folder, "use_zip64": True})
        try:
            yield Workbook(book)
            book.close()
        finally:
            for sheet in book.worksheets():
                sheet.row_data_fh.close()


def require_library() -> Any:
    """Return the ``xlsxwriter`` module.

    :raises EnvironmentUnfit: If it is not installed.
    """
    try:
        import xlsxwriter
    except ImportError:
        raise EnvironmentUnfit("XLSX exports require XlsxWriter. Run `pip install XlsxWriter`.") from None
    return xlsxwriter


def _cell(name: str, value: Any) -> datetime | int | str:
    if name == "when":
        at = datetime.fromisoformat(value.replace("Z", "+00:00"))
        return at.astimezone(timezone.utc).replace(tzinfo=None, microsecond=0)
    if name == "channel" and value:
        return channels.label(value)
    if value is None or value == {} or (name, value) == ("map_index", -1):
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return " | ".join(map(str, value))
    if isinstance(value, dict):
        return json.dumps(value, ensure_ascii=False)
    return value if isinstance(value, int) else str(value)


def _fitted(text: str, limit: int) -> str:
    """Make a string storable in a cell of *limit* code units."""
    text = _SURROGATE.sub("\N{REPLACEMENT CHARACTER}", text)
    if len(text) <= limit // 2 or len(units := text.encode("utf-16-le")) <= 2 * limit:
        return text
    return units[: 2 * (limit - len(_TRUNCATED))].decode("utf-16-le", "ignore") + _TRUNCATED
