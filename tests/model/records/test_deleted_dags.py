"""The records of a deleted Dag need the audit log of all Dags, also if its ID is used again."""

from __future__ import annotations

import hashlib
import io
import json
import uuid
from datetime import UTC, datetime

import pytest
from airflow import settings
from airflow.api.common.delete_dag import delete_dag
from airflow.models import DagModel, Log
from airflow.models.dag_version import DagVersion
from airflow.utils.session import create_session
from dev.payments import Payments, add_step
from sqlalchemy import delete, event, insert, select, update
from tests.model.event_logs import list_event_logs
from tests.model.history_pages import read_list_rows
from tests.model.roles import add_user
from tests.unit.spreadsheets import read_sheets

from airflow_handoff import _workbook
from airflow_handoff.compat.versions import KEEPS_LAST_DAG_VERSION
from airflow_handoff.decorators import Question, task
from airflow_handoff.operators.hitl import ApprovalOperator

SECRET = "Salary of Kim"
SHA256 = hashlib.sha256(SECRET.encode()).hexdigest()
_COPIED_COLUMNS = ("dttm", "event", "owner", "run_id", "task_id", "map_index", "try_number")


def build_salaries():
    @task.approval(subject=SECRET)
    def review():
        return Question(result="Pay", attachments={"salaries.txt": SECRET.encode()})

    review()


def build_chairs():
    ApprovalOperator(task_id="review", subject="Buy chairs?")


def start_run(run):
    runs_path = run.path.removesuffix("/R")
    assert run.call("rita", "POST", runs_path, dag_run_id="R", logical_date=None).is_success


def add_local_user(run, role):
    name = f"{role.lower()}_of_{run.dag_id}"
    add_user(run.airflow, name, role, dags=f"DAG:{run.dag_id}")
    return name


def list_routes_with_secret(run, user):
    """Return the names of the routes that show the salaries, or that they exist."""
    task_query = f"dag_id={run.dag_id}&run_id=R&task_id=review"
    files = f"v1/dags/{run.dag_id}/runs/R/requests/review/files"
    paths = {
        "history": f"history?dag={run.dag_id}",
        "record": f"record?{task_query}",
        "page": f"answer?{task_query}",
        "file": f"{files}/{SHA256}",
        "csv": f"history/export.csv?dag={run.dag_id}",
        "workbook": f"history/export?dag={run.dag_id}",
        "audit": f"v1/audit?dag_id={run.dag_id}&full=true",
        "answers": f"v1/audit?dag_id_contains={run.dag_id}",
        "next page": f"v1/audit?dag_id_contains={run.dag_id}&cursor=1-1",
        "backup": f"v1/audit/entries?dag_id={run.dag_id}",
    }
    names = set()
    for name, path in paths.items():
        response = run.airflow.call(user, "GET", f"/handoff/{path}")
        assert response.status_code < 500, response.text
        is_workbook = response.headers["content-type"] == _workbook.MEDIA_TYPE
        if SECRET in (str(read_sheets(io.BytesIO(response.content))) if is_workbook else response.text):
            names.add(name)
    if SECRET in read_event_logs(run, user):
        names.add("event logs")
    if read_list_rows(run, user=user, text="salary"):
        names.add("search")
    return names


def read_event_logs(run, user):
    """Return the text of Airflow's own list of entries, and of each entry."""
    entries = list_event_logs(run.airflow, user, dag_id=run.dag_id)
    paths = {f"/api/v2/eventLogs/{entry['event_log_id']}" for entry in entries}
    return "".join([json.dumps(entries), *(run.airflow.call(user, "GET", path).text for path in paths)])


def log_cli_deletion(run):
    with create_session() as session:
        session.add(Log(event="cli_dag_delete", dag_id=run.dag_id, owner="root"))


@pytest.mark.compat
def test_a_new_dag_does_not_inherit_the_records_of_its_id(airflow):
    Payments(airflow, build_chairs)  # Airflow 3.1 repeats an entry for each task instance with its task ID.
    run = Payments(airflow, build_salaries)
    run.answer("review", "Approve")
    approver, auditor = (add_local_user(run, role) for role in ("Approver", "Auditor"))
    assert list_routes_with_secret(run, approver) == {"history", "search", "record", "page", "file"}
    every_route = list_routes_with_secret(run, auditor)
    assert len(every_route) == 12

    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
    assert list_routes_with_secret(run, auditor) == set()
    run.deploy(build_chairs)
    start_run(run)
    run.answer("review", "Reject")
    for user in (approver, auditor, "ada"):
        assert list_routes_with_secret(run, user) == set(), user
        assert ["Buy chairs?" in row for row in read_list_rows(run, user=user)] == [True]
    assert list_routes_with_secret(run, "admin") == every_route - {"page"}
    assert "Buy chairs?" in read_event_logs(run, auditor)
    backup = airflow.call(auditor, "GET", f"/handoff/v1/audit/entries?dag_id={run.dag_id}").json()
    assert ("Buy chairs?" in json.dumps(backup), "deleted Dags" in backup["incomplete"][0]) == (True, True)


@pytest.mark.compat
@pytest.mark.parametrize("way", ["cli", "db clean"])
def test_other_ways_to_delete_a_dag_count(airflow, way):
    if way == "db clean" and not KEEPS_LAST_DAG_VERSION:
        pytest.skip("Airflow 3.1 also starts again with version 1 for a living Dag")
    run = Payments(airflow, build_salaries)
    run.answer("review", "Approve")
    if way == "cli":
        log_cli_deletion(run)
    delete_dag(run.dag_id)
    run.deploy(build_chairs)
    if way == "cli":  # Only the entry is left as evidence.
        with create_session() as session:
            session.execute(update(DagVersion).filter_by(dag_id=run.dag_id).values(version_number=2))
    assert [len(read_list_rows(run, user=user)) for user in ("ada", "admin")] == [0, 1]


@pytest.mark.compat
def test_the_readers_of_a_living_dag_lose_nothing(airflow):
    def count_records():
        return len(read_list_rows(run, user="ada"))

    run = Payments(airflow, build_salaries)
    run.answer("review", "Approve")
    assert run.call("rita", "DELETE", run.path).is_success
    assert count_records() == 1

    with create_session() as session:  # Its file is missing.
        session.execute(update(DagModel).filter_by(dag_id=run.dag_id).values(is_stale=True))
    assert count_records() == 1

    run.deploy(lambda: add_step("other"))
    start_run(run)
    run.deploy(build_chairs)
    log_cli_deletion(run)  # The user has declined.
    assert run.call("rita", "DELETE", run.path).is_success
    with create_session() as session:  # As ``db clean`` does.
        session.execute(delete(DagVersion).filter_by(dag_id=run.dag_id, version_number=1))
    assert count_records() == 1


@pytest.mark.compat
def test_an_older_run_shows_that_a_dag_was_not_deleted(airflow):
    run = Payments(airflow, build_salaries)
    run.answer("review", "Approve")
    assert run.call("admin", "DELETE", f"{run.path}/taskInstances/review").is_success
    log_cli_deletion(run)
    airflow.clock.shift(1)
    with create_session() as session:  # As if ``db clean`` had removed every version on Airflow 3.1.
        session.execute(update(DagVersion).filter_by(dag_id=run.dag_id).values(created_at=datetime.now(UTC)))
    assert len(read_list_rows(run, user="ada")) == 1


def test_own_answers_belong_to_the_account_and_not_to_its_name(airflow):
    def count_own_answers(user):
        text = airflow.call(user, "GET", f"/handoff/history/export.csv?dag={run.dag_id}").text
        page = airflow.call(user, "GET", f"/handoff/v1/audit?dag_id={run.dag_id}").json()
        return text.count("Buy chairs?"), len(page["entries"])

    run = Payments(airflow, build_chairs)
    run.answer("review", "Approve")
    airflow.edit_user("ada", username="ada.married")
    airflow.edit_user("bob", username="ada")
    try:
        assert [count_own_answers(user) for user in ("ada", "bob")] == [(1, 1), (0, 0)]
    finally:
        airflow.edit_user("bob", username="bob")


def add_deleted_dags(run, numbers):
    """Copy a run's entries to Dags that do not exist."""
    with create_session() as session:
        originals = session.scalars(select(Log).filter_by(dag_id=run.dag_id, task_id="review")).all()
        ti_id = str(run.airflow.task_instance(run.dag_id, "review").id)
        for number in numbers:
            new_id = str(uuid.uuid4())
            for entry in originals:
                columns = {name: getattr(entry, name) for name in _COPIED_COLUMNS}
                extra = entry.extra and entry.extra.replace(ti_id, new_id)
                session.execute(
                    insert(Log).values(**columns, dag_id=f"gone_{run.dag_id}_{number}", extra=extra)
                )


def test_more_deleted_dags_need_no_more_queries(airflow):
    def count_queries():
        statements = []

        def listener(connection, cursor, statement, *_):
            statements.append(statement)

        event.listen(settings.engine, "after_cursor_execute", listener)
        response = airflow.call("admin", "GET", f"/handoff/history?dag=gone_{run.dag_id}&per_page=5")
        event.remove(settings.engine, "after_cursor_execute", listener)
        assert response.text.count(">Buy chairs?<") == 5
        return len(statements)

    run = Payments(airflow, build_chairs)
    run.answer("review", "Approve")
    add_deleted_dags(run, range(5))
    few = count_queries()
    add_deleted_dags(run, range(5, 30))
    assert count_queries() <= few
