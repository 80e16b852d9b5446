"""Download the audit log and the workbook of a run."""

from __future__ import annotations

import csv
import io

from tests.unit.spreadsheets import read_sheets


def read_entries(run, user="admin", **query):
    """Return all entries, read in pages so short that most requests span several."""
    query, found = {"dag_id": run.dag_id, "full": True, "limit": 2, **query}, []
    while query.get("cursor", "") is not None:
        response = run.airflow.call(user, "GET", "/handoff/v1/audit", params=query)
        assert response.status_code == 200, response.text
        found += response.json()["entries"]
        query["cursor"] = response.json()["next_cursor"]
    return found


def download_decisions(run, user="admin", **query):
    """Return the run's rows of the sheet Decisions, and the sheet About."""
    response = run.airflow.call(user, "GET", "/handoff/history/export", params={"dag": run.dag_id, **query})
    assert response.status_code == 200, response.text
    sheets = read_sheets(io.BytesIO(response.content))
    headings, *rows = sheets["Decisions"]
    rows = [dict(zip(headings, row, strict=False)) for row in rows]
    return [row for row in rows if row["Dag"] == run.dag_id], dict(sheets["About"])


def download_csv(run, user):
    """Return the rows of the History's CSV, and the response."""
    response = run.airflow.call(user, "GET", "/handoff/history/export.csv", params={"dag": run.dag_id})
    return list(csv.DictReader(io.StringIO(response.text.removeprefix("\ufeff")))), response
