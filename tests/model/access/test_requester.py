"""The user who supplies a run's configuration is its requester."""

from __future__ import annotations

import itertools
from datetime import UTC, datetime

import pytest
from airflow.models import DagRun, Log
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset
from airflow.utils.session import create_session
from airflow.utils.types import DagRunTriggeredByType
from sqlalchemy import delete, select, update
from tests.model.reviews import Review

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import requesters
from airflow_handoff._store.sql import fetch_rows
from airflow_handoff.operators.hitl import ApprovalOperator

DAY = "2026-01-01T00:00:00Z"
_NUMBERS = itertools.count()


def deploy(airflow, *, approval=True):
    """Deploy a daily Dag that produces an asset, and return its ID."""
    dag_id = f"requester_{next(_NUMBERS)}"
    with DAG(dag_id, schedule="@daily", start_date=datetime(2025, 1, 1, tzinfo=UTC)) as dag:
        EmptyOperator(task_id="produce", outlets=[Asset(dag_id)])
        if approval:
            ApprovalOperator(task_id="ask", subject="Pay?", allow_self_approval=False)
    airflow.deploy(dag)
    return dag_id


def post(airflow, user, path, **body):
    """Send a request that must succeed."""
    response = airflow.call(user, "POST", f"/api/v2/{path}", json=body)
    assert response.is_success, response.text


def trigger(airflow, user, dag_id):
    """Trigger a run."""
    post(airflow, user, f"dags/{dag_id}/dagRuns", logical_date=DAY, conf={"amount": 1})


def backfill(airflow, user, dag_id, **options):
    """Create or reprocess a run."""
    post(airflow, user, "backfills", dag_id=dag_id, from_date=DAY, to_date=DAY, **options)


def materialize(airflow, user, dag_id):
    """Create a run for the Dag's asset."""
    (asset,) = airflow.call(user, "GET", f"/api/v2/assets?dag_ids={dag_id}").json()["assets"]
    post(airflow, user, f"assets/{asset['id']}/materialize")


def the_run(dag_id):
    """Return the Dag's only run."""
    with create_session(scoped=False) as session:
        return session.scalars(select(DagRun).filter_by(dag_id=dag_id)).one()


def approve(airflow, user, dag_id):
    """Run up to the request, approve it and return the status."""
    airflow.advance(dag_id)
    path = f"/handoff/v1/dags/{dag_id}/runs/{the_run(dag_id).run_id}/answer/ask"
    return airflow.call(user, "POST", path, json={"options": ["Approve"]}).status_code


def recorded(dag_id):
    """Return the usernames in Handoff's entries about requesters."""
    with create_session() as session:
        return list(
            session.scalars(select(Log.owner).filter_by(dag_id=dag_id, event="handoff_run_triggered"))
        )


@pytest.mark.parametrize("start", [trigger, backfill, materialize])
@pytest.mark.parametrize("approval", [True, False])
def test_requester_is_recorded_only_for_dags_with_requests(airflow, start, approval):
    dag_id = deploy(airflow, approval=approval)
    start(airflow, "admin", dag_id)
    assert recorded(dag_id) == ["admin"] * approval
    if approval:
        assert [approve(airflow, user, dag_id) for user in ("admin", "bob")] == [403, 200]


@pytest.mark.parametrize("scheduled", [True, False])
@pytest.mark.parametrize("options", [{"dag_run_conf": {"amount": 9}}, {}])
def test_backfill_self_approval(airflow, scheduled, options):
    dag_id = deploy(airflow)
    trigger(airflow, "ada", dag_id)
    assert approve(airflow, "bob", dag_id) == 200
    airflow.advance(dag_id)
    if scheduled:
        with create_session() as session:
            session.execute(update(DagRun).filter_by(dag_id=dag_id).values(triggering_user_name=None))
    backfill(airflow, "admin", dag_id, reprocess_behavior="completed", **options)
    # Airflow 3.1 never replaces the configuration.
    if the_run(dag_id).conf == {"amount": 1}:
        assert scheduled or approve(airflow, "ada", dag_id) == 403
        assert approve(airflow, "admin", dag_id) == 200
    else:
        assert [approve(airflow, user, dag_id) for user in ("admin", "ada")] == [403, 200]


@pytest.mark.parametrize(("end", "usernames"), [("commit", ["ada"]), ("rollback", [])])
def test_only_airflow_ends_its_savepoint(airflow, end, usernames):
    """A backfill creates each run in a savepoint."""
    dag_id = deploy(airflow)

    def has_requests(*_):
        return bool(fetch_rows(select(DagRun.id).filter_by(dag_id=dag_id)))

    with (
        requesters.record_requesters(lambda: {"username": "ada"}, has_requests),
        create_session(False) as session,
    ):
        savepoint = session.begin_nested()
        session.add(DagRun(dag_id=dag_id, run_id="R", run_type="manual"))
        session.flush()
        assert session.connection().in_nested_transaction()
        getattr(savepoint, end)()
    assert recorded(dag_id) == usernames


def test_the_page_of_a_run_from_the_command_line_does_not_search_other_dags(airflow, monkeypatch):
    run = Review(airflow, "Pay")
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=run.dag_id, event=Event.RUN_TRIGGERED))
        by_cli = {"triggered_by": DagRunTriggeredByType.CLI, "triggering_user_name": "root"}
        session.execute(update(DagRun).filter_by(dag_id=run.dag_id).values(**by_cli))
    searches = []
    monkeypatch.setattr(
        requesters, "find_usernames_by_display_name", lambda name: searches.append(name) or ()
    )
    assert (run.open("ada").status, searches) == (200, [])
