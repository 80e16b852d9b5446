"""Write the export for auditors as an XLSX file, and rows as CSV, for both the pages and the CLI."""

from __future__ import annotations

import contextlib
import csv
import functools
import io
import json
import re
import tempfile
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import IO, Any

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
    "id": ("Entry ID", 11),
    "digest": ("Digest", 20),
    "changes": ("Changes", 11),
    "tables": ("Released rows", 16),
    "files": ("Files", 60),
    "arrived_at": ("Sent (UTC)", 20),
}
_CHANGE_COLUMNS = {
    **{name: COLUMNS[name] for name in ("id", "when", "dag_id", "run_id", "task_id", "who", "for_whom")},
    **{"action": ("Change", 11), "field": ("Field", 16), "row": ("Row", 14)},
    **{"row_label": ("Row label", 22), "column": ("Column", 16)},
    **{"before": ("Before", 24), "after": ("After", 24), "reason": ("Reason", 36)},
    **{name: COLUMNS[name] for name in ("comment", "counted", "outcome")},
}
#: The columns that precede those of a released row.
_ROW_COLUMNS = {
    **{name: COLUMNS[name] for name in ("id", "when", "dag_id", "run_id", "task_id")},
    **{"field": ("Field", 12), "row": ("Row", 8)},
}
_ABOUT = {
    **{"user": "Exported by", "oldest": "Audit log starts"},
    **{name: COLUMNS[name][0] for name in ("dag_id", "run_id", "task_id", "map_index", "iteration")},
    **{"since": "From", "until": "To", "search": "Search", "approver": "Approver"},
    **{"dag_id_contains": "Dag contains", "requests": "Requests", "undecided": "Requests without a decision"},
}
#: Excel's limits: rows per sheet below the heading, UTF-16 code units per cell, and significant digits.
MAX_ROWS, MAX_CELL, _MAX_DIGITS = 1_048_575, 32_767, 15
#: Each sheet keeps a file open. Rows of further kinds, and wider ones, are written as JSON.
MAX_TABLES, _MAX_COLUMNS = 100, 1_000
_TRUNCATED = " [Truncated. The JSON export has the full text.]"
_SURROGATE = re.compile("[\ud800-\udfff]")
#: Where a spreadsheet program may see a formula. In many locales, it splits CSV at semicolons and
#: ignores the quotes of the commas' fields.
_FORMULA = re.compile(r"\A(?=[\t\r])|(?:\A|(?<=[;\t\r\n]))(?=[ \"]{0,20}[-=+@])")
Cell = datetime | date | Decimal | bool | int | float | str


class _Table:
    """Rows with the same columns. They continue on a new sheet if one is full."""

    def __init__(self, add_sheet: Callable[[], Any]) -> None:
        self.add_sheet, self.sheets, self.rows = add_sheet, [add_sheet()], 0
        #: The control total of each numeric column.
        self.sums = defaultdict[str, Decimal](Decimal)


class Workbook:
    """A workbook that keeps only the current row in memory. Create it with :func:`writing`."""

    def __init__(self, book: Any) -> None:
        self._book, self._truncated, self._titles = book, 0, Counter[str]()
        self._heading = book.add_format({"bold": True, "bottom": 1})
        self._format = functools.cache(lambda code, **more: book.add_format({"num_format": code, **more}))
        self._decisions = self._table("Decisions", COLUMNS.values())
        self._changes = self._table("Changes", _CHANGE_COLUMNS.values())
        self._released: dict[tuple[str, ...], _Table] = {}

    def add(self, entries: Iterable[Mapping[str, Any]]) -> None:
        """Append entries of ``/v1/audit?full=true&rows=true``."""
        for entry in entries:
            changes, tables = entry.get("changes") or (), entry.get("tables") or ()
            counts = {"changes": len(changes), "tables": sum(len(table["rows"]) for table in tables)}
            cells = {name: _cell(name, entry.get(name)) for name in COLUMNS if name not in counts}
            cells |= {name: count or "" for name, count in counts.items()}
            self._append(self._decisions, [cells[name] for name in COLUMNS])
            self._truncated += bool(entry.get("truncated"))
            for change in changes:
                own = {name: _cell(name, value) for name, value in change.items()}
                own |= {name: _value(change[name], change["format"]) for name in ("before", "after")}
                self._append(self._changes, [own.get(name, cells.get(name, "")) for name in _CHANGE_COLUMNS])
            for table in (table for table in tables if table["rows"]):
                self._add_rows(table, cells)

    def describe(self, about: Mapping[str, Any], withheld: str | None) -> None:
        """Add a last sheet with the filters and control totals, which show whether anything is missing."""
        sheet = self._book.add_worksheet("About")
        sheet.set_column(0, 0, 44)
        sheet.set_column(1, 1, 100, self._format("General", align="left"))
        about = {**about, "now": datetime.now(timezone.utc).replace(microsecond=0)}
        facts: list[tuple[str, Any]] = [
            (label, value.isoformat() if isinstance(value := about[name], datetime) else value)
            for name, label in {"now": "Exported at", **_ABOUT}.items()
            if about.get(name) not in (None, "")
        ]
        facts += [("Incomplete", withheld)] if withheld else []
        facts += [("Truncated decisions", self._truncated)] if self._truncated else []
        for table in (self._decisions, self._changes, *self._released.values()):
            title = ", ".join(one.name for one in table.sheets)
            facts.append((f"{title}: rows", table.rows))
            facts += [(f"{title}: sum of {name}", _number(total)) for name, total in table.sums.items()]
        for row, fact in enumerate(facts):
            for column, value in enumerate(fact):
                self._write(sheet, row, column, value, align="left")

    def _add_rows(self, released: Mapping[str, Any], decision: Mapping[str, Cell]) -> None:
        columns, rows = released["columns"], released["rows"]
        is_new = tuple(columns) not in self._released
        if len(columns) > _MAX_COLUMNS or (is_new and len(self._released) >= MAX_TABLES):
            columns, rows = {"JSON": None}, [{"JSON": row} for row in rows]
        if (names := tuple(columns)) not in self._released:
            headings = [*_ROW_COLUMNS.values(), *((name, 22) for name in names)]
            self._released[names] = self._table("Released rows", headings)
        table = self._released[names]
        for number, row in enumerate(rows, 1):
            place = {**decision, "field": released["field"], "row": number}
            values = {name: _value(row.get(name), text_format) for name, text_format in columns.items()}
            self._append(table, [*(place[name] for name in _ROW_COLUMNS), *values.values()])
            for name, value in values.items():
                if isinstance(value, Decimal | int | float) and not isinstance(value, bool):
                    table.sums[name] += Decimal(str(value))

    def _table(self, title: str, columns: Collection[tuple[str, int]]) -> _Table:
        def add_sheet() -> Any:
            self._titles[title] += 1
            sheet = self._book.add_worksheet(title + f" {self._titles[title]}" * (self._titles[title] > 1))
            sheet.freeze_panes(1, 0)
            sheet.autofilter(0, 0, MAX_ROWS, len(columns) - 1)
            for column, (heading, width) in enumerate(columns):
                sheet.set_column(column, column, width)
                _write_text(sheet, 0, column, heading, self._heading)
            return sheet

        return _Table(add_sheet)

    def _append(self, table: _Table, cells: Iterable[Cell]) -> None:
        if table.rows == MAX_ROWS * len(table.sheets):
            table.sheets.append(table.add_sheet())
        for column, value in enumerate(cells):
            self._write(table.sheets[-1], table.rows % MAX_ROWS + 1, column, value)
        table.rows += 1

    def _write(self, sheet: Any, row: int, column: int, value: Cell, **style: str) -> None:
        if isinstance(value, str):
            # The format "@" keeps a cell as text even after a user edits it.
            _write_text(sheet, row, column, value, self._format("@"))
        elif isinstance(value, date):
            code = "yyyy-mm-dd hh:mm:ss" if isinstance(value, datetime) else "yyyy-mm-dd"
            sheet.write_datetime(row, column, value, self._format(code, align="left"))
        elif isinstance(value, bool):
            sheet.write_boolean(row, column, value)
        else:
            places = len(f"{value:f}".partition(".")[2]) if isinstance(value, Decimal) else 0
            code = f"#,##0.{'0' * places}" if places else "General" if isinstance(value, float) else "0"
            sheet.write_number(row, column, value, self._format(code, **style))


def _write_text(sheet: Any, row: int, column: int, text: str, style: Any) -> None:
    if text.startswith("<r>") and text.endswith("</r>"):
        # XlsxWriter would copy this string into the file as XML. It needs three parts to escape it.
        sheet.write_rich_string(row, column, "<", "r", _fitted(text, MAX_CELL // 8)[2:], style)
    elif text:
        sheet.write_string(row, column, _fitted(text, MAX_CELL), style)


@contextlib.contextmanager
def writing(file: IO[bytes]) -> Iterator[Workbook]:
    """Collect rows in a temporary directory, and write them to *file* unless the block raises."""
    import xlsxwriter

    with tempfile.TemporaryDirectory(prefix="handoff-export-") as folder:
        book = xlsxwriter.Workbook(file, {"constant_memory": True, "tmpdir": folder, "use_zip64": True})
        try:
            yield Workbook(book)
            book.close()
        finally:
            for sheet in book.worksheets():
                sheet.row_data_fh.close()


def as_csv(columns: Mapping[str, Any], rows: Iterable[Mapping[str, Any]]) -> bytes:
    """Return rows as a CSV file for spreadsheet programs. Only its byte order mark tells Excel the encoding.

    :param columns: The JSON Schema format of each column, or ``None``.
    """

    def cell(value: Any, text_format: Any) -> Any:
        if value is None or type(value) in (int, float) or isinstance(_value(value, text_format), Decimal):
            return value
        return csv_text(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))

    writer = csv.writer(file := io.StringIO())
    writer.writerow(map(csv_text, columns))
    writer.writerows([cell(row.get(name), columns[name]) for name in columns] for row in rows)
    return file.getvalue().encode("utf-8-sig", "replace")


def csv_text(text: str) -> str:
    """Put an apostrophe before anything that a spreadsheet program could run as a formula."""
    return _FORMULA.sub("'", text)


def _value(value: Any, text_format: Any) -> Cell:
    """Convert a JSON value to a cell. It stays text if a spreadsheet cannot hold it exactly."""
    if isinstance(value, bool):
        return value
    if isinstance(value, int | float):
        return value if isinstance(value, float) or abs(value) < 10**_MAX_DIGITS else str(value)
    if not isinstance(value, str):
        return "" if value is None else json.dumps(value, ensure_ascii=False)
    with contextlib.suppress(ValueError, ArithmeticError):
        if text_format == "decimal":
            return _number(Decimal(value))
        if text_format in ("date", "date-time") and value >= "1900-03":  # Excel has no earlier dates.
            return date.fromisoformat(value) if text_format == "date" else _in_utc(value)
    return value


def _number(value: Decimal) -> Decimal | str:
    _, digits, exponent = value.as_tuple()
    is_short = len("".join(map(str, digits)).rstrip("0")) <= _MAX_DIGITS
    return value if is_short and isinstance(exponent, int) and abs(exponent) <= 30 else str(value)


def _in_utc(text: str) -> datetime:
    at = datetime.fromisoformat(text.replace("Z", "+00:00"))
    return at.astimezone(timezone.utc).replace(tzinfo=None) if at.tzinfo else at


def _cell(name: str, value: Any) -> Cell:
    if name in ("when", "arrived_at") and value:
        return _in_utc(value).replace(microsecond=0)
    if name == "files" and value:
        return "\n".join(f"{one['name']} ({one['size']} bytes, SHA-256 {one['sha256']})" for one in value)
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
