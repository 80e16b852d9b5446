"""The audit log entries of every released format give the export that they always gave.

``earlier_exports.json`` was recorded with commit 12108e0c, and for later releases with 9585d11d. To record it
again, put that commit's ``provider`` directory on ``PYTHONPATH`` and set ``HANDOFF_RECORD=1``.
"""

from __future__ import annotations

import io
import json
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from airflow.models import Log
from airflow.sdk import DAG, task
from airflow.utils.session import create_session
from sqlalchemy import delete, insert
from tests.unit.spreadsheets import read_sheets, records

FIXTURES = Path(__file__).parents[2] / "upgrade_fixtures"
RECORDED = Path(__file__).with_name("earlier_exports.json")
#: One database of each release.
RELEASES = {
    "769aa2f": "769aa2f-3.1",
    "d1a843a": "d1a843a-3.4",
    "71488e8": "0.2.0",
    "698f95c9": "698f95c9-3.4",
    "12108e0c": "0.3.0",
    "b09d3f48": "0.4.0",
    "04a54b98": "0.5.0",
}
COLUMNS = ("run_id", "task_id", "map_index", "try_number", "event", "owner", "owner_display_name", "extra")
#: The fields and columns that exports have gained since the recording.
ADDED = {"summary", "who_name", "for_whom_name", "requester_name"}
ADDED |= {"In words", "Approver's name", "Requester's name", "Assignee's name"}


@pytest.fixture
def restored(airflow, release):
    """Restore the audit log of a release, as if its runs were deleted. Return the prefix of its Dags."""
    prefix = f"release_{release}_"
    tables = json.loads((FIXTURES / f"{RELEASES[release]}.json").read_text())["tables"]
    rows = [row for row in tables["log"] if row.get("dag_id")]
    for dag_id in {row["dag_id"] for row in rows}:
        with DAG(prefix + dag_id) as dag:
            task(task_id="nothing")(lambda: None)()
        airflow.deploy(dag)
    with create_session() as session:
        for row in sorted(rows, key=lambda row: row["id"]):
            when = datetime.fromisoformat(row["dttm"]).replace(tzinfo=UTC)
            values = {name: row.get(name) for name in COLUMNS}
            session.execute(insert(Log.__table__).values(dttm=when, dag_id=prefix + row["dag_id"], **values))
    yield prefix
    with create_session() as session:
        session.execute(delete(Log.__table__).where(Log.dag_id.startswith(prefix)))


def export_of(airflow, prefix):
    """Return the responses of the API and the sheets of the History page, without the IDs of entries."""
    found = {}
    for name, options in (("answers", {}), ("decisions", {"full": True, "rows": True})):
        query = {"dag_id_contains": prefix, "limit": 1000, **options}
        entries = airflow.call("admin", "GET", "/handoff/v1/audit", params=query).json()["entries"]
        found[name] = [{**entry, "id": None} for entry in entries]
    # Without a first day, the History page covers only the last weeks.
    filters = {"dag": prefix, "since": "2026-01-01"}
    response = airflow.call("admin", "GET", "/handoff/history/export", params=filters)
    sheets = read_sheets(io.BytesIO(response.content))
    about = dict(sheets.pop("About"))
    found["About"] = [{name: value for name, value in about.items() if ": " in name or "Request" in name}]
    return found | {
        name: [{**row, "Entry ID": None} for row in records(rows)] for name, rows in sheets.items()
    }


def remove_unconfirmed_answers(airflow, prefix):
    """Delete the answers that only Airflow has logged, which the recording lacks. Return their tasks."""
    query = {"dag_id_contains": prefix, "limit": 1000, "full": True}
    entries = airflow.call("admin", "GET", "/handoff/v1/audit", params=query).json()["entries"]
    unconfirmed = {entry["id"]: entry["task_id"] for entry in entries if entry["decision"] == "unconfirmed"}
    with create_session() as session:
        session.execute(delete(Log.__table__).where(Log.id.in_(unconfirmed)))
    return list(unconfirmed.values())


@pytest.mark.parametrize("release", RELEASES)
def test_entries_of_an_earlier_release_give_the_same_export(airflow, restored, release):
    assert set(remove_unconfirmed_answers(airflow, restored)) <= {"refused"}
    found = export_of(airflow, restored)
    recorded = json.loads(RECORDED.read_text()) if RECORDED.exists() else {}
    if os.environ.get("HANDOFF_RECORD"):
        RECORDED.write_text(json.dumps({**recorded, release: found}, sort_keys=True) + "\n")
        pytest.skip("recorded")
    assert found["answers"]
    for part, rows in found.items():
        kept = [{name: value for name, value in row.items() if name not in ADDED} for row in rows]
        assert kept == recorded[release][part], part
    assert found.keys() == recorded[release].keys()
