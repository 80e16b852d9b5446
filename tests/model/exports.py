"""Export a run's tables, and read them back."""

from __future__ import annotations

import io
import random
from datetime import date
from decimal import Decimal

from airflow.models import Log
from airflow.utils.session import create_session
from sqlalchemy import select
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


def logged(run, event):
    """Return the ID and the details of a Dag's entries with this event."""
    with create_session() as session:
        query = select(Log.id, Log.extra).filter_by(dag_id=run.dag_id, event=event).order_by(Log.id)
        return session.execute(query).all()


def die_after_the_outcome(run):
    """Resume the task, and lose its worker at the first API call after it has recorded the outcome."""
    (ti,) = run.airflow.schedule(run.dag_id)
    known = len(logged(run, "handoff_outcome"))
    assert run.airflow.execute(ti, kill_if=lambda: len(logged(run, "handoff_outcome")) > known)
    run.airflow.advance(run.dag_id)


def effects(sheets):
    """Return the approver of each decision, whether it counted, and its outcome."""
    return [
        (row.get("Approver"), row.get("Counted"), row.get("Outcome")) for row in records(sheets["Decisions"])
    ]
