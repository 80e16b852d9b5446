"""The sheets of the export for auditors, with their control totals."""

from __future__ import annotations

import contextlib
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import IO, Any

from airflow_handoff._workbook import sheets
from airflow_handoff._workbook.cells import Cell, convert_json_to_cell, parse_formatted_value, to_naive_utc
from airflow_handoff.hitl.export import CHANGE_COLUMNS, COLUMNS, RELEASE_COLUMNS, ROW_COLUMNS, Column
from airflow_handoff.hitl.presentation import channels

#: Each sheet keeps a file open. Rows of further kinds are written as JSON.
MAX_TABLES = 100
#: Wider rows are written as JSON.
_MAX_COLUMNS = 1_000
_ABOUT_LABELS = {
    "now": "Exported at",
    "user": "Exported by",
    "oldest": "Audit log starts",
    **{name: COLUMNS[name].heading for name in ("dag_id", "run_id", "task_id", "map_index", "iteration")},
    "since": "From",
    "until": "To",
    "search": "Search",
    "approver": "Approver",
    "dag_id_contains": "Dag contains",
    "requests": "Requests",
    "undecided": "Requests without a decision",
}
#: What the task has calculated is not the work of the approver.
_NO_AUTHOR: dict[str, Cell] = {"who": "", "for_whom": "", "comment": ""}


class AuditWorkbook:
    """The workbook for auditors. Create it with :func:`open_audit_workbook`."""

    def __init__(self, book: sheets.Book) -> None:
        self._book = book
        self._decisions = sheets.SheetWriter(book, "Decisions", _list_headings(COLUMNS))
        self._changes = sheets.SheetWriter(book, "Changes", _list_headings(CHANGE_COLUMNS))
        self._row_tables: dict[tuple[str, ...], sheets.SheetWriter] = {}
        self._releases: sheets.SheetWriter | None = None
        #: The sums of each sheet that has the rows of only one release.
        self._sheet_sums: dict[sheets.SheetWriter, Sequence[Mapping[str, Any]]] = {}
        self._gap_counts = Counter[str]()

    def add_decisions(self, entries: Iterable[Mapping[str, Any]]) -> None:
        """Append entries of ``/v1/audit?full=true&rows=true``. Times may be text or ``datetime``."""
        for entry in entries:
            cells = _format_decision(entry)
            self._decisions.append_row(cells.values())
            self._gap_counts.update(_iter_gap_labels(entry))
            for change in entry.get("changes") or ():
                self._add_change(change, cells)
            for table in entry.get("tables") or ():
                sheet = self._add_rows(table, cells) if table["rows"] else ""
                self._add_release(table, cells, sheet)

    def add_about_sheet(self, about: Mapping[str, Any], warnings: Sequence[str]) -> None:
        """Add a last sheet with the filters and control totals, which show whether anything is missing."""
        about = {**about, "now": datetime.now(UTC).replace(microsecond=0)}
        lines: list[tuple[str, Cell]] = []
        for name, label in _ABOUT_LABELS.items():
            value = about.get(name)
            if isinstance(value, datetime):
                lines.append((label, value.isoformat()))
            elif value is not None and value != "":
                lines.append((label, value))
        if warnings:
            lines.append(("Incomplete", " ".join(warnings)))
        lines += sorted(self._gap_counts.items())
        if self._book.truncated_cells:
            lines.append(("Truncated cells", self._book.truncated_cells))
        for table in (self._decisions, self._changes, *self._row_tables.values()):
            lines.append((f"{table.title}: rows", table.row_count))
            sums = self._sheet_sums.get(table, ())
            sums_per_column = Counter(total["column"] for total in sums)
            for total in sums:
                if sums_per_column[total["column"]] == 1 and not total["note"]:
                    lines.append(
                        (
                            f"{table.title}: sum of {total['column']}",
                            convert_json_to_cell(total["sum"], "decimal"),
                        )
                    )
        self._book.add_list_sheet("About", lines)

    def _add_change(self, change: Mapping[str, Any], decision: Mapping[str, Cell]) -> None:
        cells = {**decision, **{name: _format_field(name, value) for name, value in change.items()}}
        for side in ("before", "after"):
            cells[side] = convert_json_to_cell(change[side], change["format"])
        if change["action"] == "calculated":
            cells |= _NO_AUTHOR
        self._changes.append_row(cells.get(name, "") for name in CHANGE_COLUMNS)

    def _add_release(self, release: Mapping[str, Any], decision: Mapping[str, Cell], sheet: str) -> None:
        """Write one line for each sum of a released list, or a single line if it has none."""
        if self._releases is None:
            self._releases = sheets.SheetWriter(self._book, "Releases", _list_headings(RELEASE_COLUMNS))
        cells = {**decision, "field": release["field"], "sheet": sheet, "rows": len(release["rows"])}
        for total in release.get("sums") or [{}]:
            cells |= {name: total.get(name) or "" for name in ("column", "currency", "note")}
            cells["sum"] = convert_json_to_cell(total.get("sum"), "decimal")
            cells["group"] = ", ".join(
                f"{name}: {value or '(empty)'}" for name, value in total.get("group", {}).items()
            )
            self._releases.append_row(cells[name] for name in RELEASE_COLUMNS)
            cells["rows"] = ""

    def _add_rows(self, release: Mapping[str, Any], decision: Mapping[str, Cell]) -> str:
        """Write the rows of a released list, and return the name of their sheet."""
        columns = release["columns"]
        rows = release["rows"]
        is_new = tuple(columns) not in self._row_tables
        if len(columns) > _MAX_COLUMNS or (is_new and len(self._row_tables) >= MAX_TABLES):
            columns = {"JSON": None}
            rows = [{"JSON": row} for row in rows]
        names = tuple(columns)
        if names not in self._row_tables:
            headings = [
                *_list_headings(ROW_COLUMNS),
                *((name, sheets.DEFAULT_COLUMN_WIDTH) for name in names),
            ]
            self._row_tables[names] = sheets.SheetWriter(self._book, "Released rows", headings)
        table = self._row_tables[names]
        self._sheet_sums[table] = release.get("sums", ()) if table.row_count == 0 else ()
        leading_cells = {**decision, "field": release["field"]}
        for number, row in enumerate(rows, 1):
            leading_cells["row"] = number
            cells = [leading_cells[name] for name in ROW_COLUMNS]
            cells += [
                convert_json_to_cell(row.get(name), text_format) for name, text_format in columns.items()
            ]
            table.append_row(cells)
        return table.title


@contextlib.contextmanager
def open_audit_workbook(file: IO[bytes]) -> Iterator[AuditWorkbook]:
    """Collect rows in a temporary directory, and write them to *file* unless the block raises."""
    with sheets.open_book(file) as book:
        yield AuditWorkbook(book)


def _list_headings(columns: Mapping[str, Column]) -> list[tuple[str, int]]:
    return [(column.heading, column.width) for column in columns.values()]


def _iter_gap_labels(entry: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines of the About sheet that count this decision."""
    if entry.get("decision") == "unreadable":
        yield "Unreadable entries"
        return
    if entry.get("decision") == "unconfirmed":
        yield "Answers sent, not confirmed"
        return
    if entry.get("truncated"):
        yield "Truncated decisions"
    if entry.get("subject") is None:
        yield "Decisions without a recorded question"
    if entry.get("outcome") is None:
        yield "Decisions without a recorded outcome"


def _format_time(value: str | datetime) -> Cell:
    return to_naive_utc(parse_formatted_value(value, "date-time")).replace(microsecond=0)


def _format_files(files: Iterable[Mapping[str, Any]]) -> Cell:
    return "\n".join(f"{file['name']} ({file['size']} bytes, SHA-256 {file['sha256']})" for file in files)


_FORMATTERS: dict[str, Callable[[Any], Cell]] = {
    **{name: _format_time for name, column in COLUMNS.items() if column.is_time},
    "channel": channels.describe_channel,
    "map_index": lambda index: "" if index == -1 else index,
    "files": _format_files,
    # These have sheets of their own.
    "changes": lambda changes: len(changes) or "",
    "tables": lambda tables: sum(len(table["rows"]) for table in tables) or "",
}


def _format_decision(entry: Mapping[str, Any]) -> dict[str, Cell]:
    """Return the cells of a decision. Most are empty or plain text, which is copied directly for speed."""
    cells: dict[str, Cell] = dict.fromkeys(COLUMNS, "")
    for name in COLUMNS:
        value = entry.get(name)
        if isinstance(value, str) and name not in _FORMATTERS:
            cells[name] = value
        elif value not in (None, []):
            cells[name] = _format_field(name, value)
    return cells


def _format_field(name: str, value: Any) -> Cell:
    """Format a field of a decision or a change."""
    if value is None:
        return ""
    if name in _FORMATTERS:
        return _FORMATTERS[name](value)
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, str | int | float):
        return value
    if isinstance(value, list):
        return " | ".join(map(str, value))
    return json.dumps(value, ensure_ascii=False) if value else ""
