"""Export a run's tables, and read them back."""

from __future__ import annotations

import io
import random
from datetime import date
from decimal import Decimal

from tests.unit.spreadsheets import read_sheets, records

LARGE = random.Random(0).randbytes(300_000)
FILES = {"query.sql": "SELECT 1", "statement.pdf": LARGE}


def export_sheets(run, user="admin"):
    """Return the sheets of the run's workbook."""
    response = run.airflow.call(user, "GET", "/handoff/history/export", params={"dag": run.dag_id})
    return read_sheets(io.BytesIO(response.content))


def as_cells(rows):
    """Return what a spreadsheet holds for Python values. Its dates count days from 30 December 1899."""
    convert = {Decimal: float, date: lambda day: (day - date(1899, 12, 30)).days, str: str, int: int}
    return [{name: convert[type(one)](one) for name, one in row.items() if one is not None} for row in rows]


def read_released_rows(sheets):
    """Return the released rows, without the columns that the export adds."""
    return [
        {name: one for name, one in row.items() if name.islower()} for row in records(sheets["Released rows"])
    ]


def read_changes(sheets, *columns):
    """Return these columns of the sheet Changes."""
    return [tuple(map(row.get, columns)) for row in records(sheets["Changes"])]


def read_record_page(run):
    """Return the HTML of the request's record."""
    return run.airflow.call("ada", "GET", run.url.replace("/answer", "/record")).text
