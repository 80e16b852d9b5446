"""The doctor's Dag, and its checks of the database."""

from __future__ import annotations

from datetime import timedelta
from unittest import mock

import pytest
from airflow.models import Log
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, add_step
from sqlalchemy import delete
from starlette.testclient import TestClient

from airflow_handoff._store import sql
from airflow_handoff.doctor import examination
from airflow_handoff.doctor.dag import check_worker, doctor_dag
from airflow_handoff.operators.hitl import ApprovalOperator


@pytest.mark.parametrize("has_plugin", [True, False])
def test_dag_proves_the_start_check(airflow, request, monkeypatch, has_plugin):
    """Without the plugin the probe starts, so it is not the scheduler that stops it."""
    if not has_plugin:
        request.getfixturevalue("separate_execution_api")
    monkeypatch.setattr(
        examination, "run_all_checks", lambda progress: []
    )  # tests/system/deployments/test_managed.py runs it.
    dag_id = f"doctor_{has_plugin}"
    airflow.deploy(lambda: doctor_dag(dag_id))
    path = f"/api/v2/dags/{dag_id}/dagRuns"
    airflow.call("admin", "POST", path, json={"dag_run_id": "R", "logical_date": None})
    airflow.advance(dag_id)
    states = [airflow.task_instance(dag_id, name).state for name in ("check_worker", "must_not_start")]
    assert states == (["success", "skipped"] if has_plugin else ["failed", "failed"])
    assert airflow.call("admin", "GET", f"{path}/R").json()["state"] == states[0]


@pytest.mark.parametrize("is_shared", [True, False])
def test_dag_checks_that_the_api_server_reads_what_a_worker_writes(airflow, monkeypatch, tmp_path, is_shared):
    monkeypatch.setenv("AIRFLOW__HANDOFF__FILES_PATH", f"file://{tmp_path}")
    monkeypatch.setattr(examination, "run_all_checks", lambda progress: [])
    if not is_shared:
        monkeypatch.setattr("airflow_handoff._store.objects.read_object", lambda *_: None)
        monkeypatch.setattr("airflow_handoff._request.files.file_checks._ATTEMPTS", 1)
    run = Payments(airflow, task(check_worker))
    assert run.state("check_worker") == ("success" if is_shared else "failed")


def findings(airflow):
    """Return the codes that the health endpoint reports."""
    return {one["check"] for one in airflow.call("admin", "GET", "/handoff/v1/health").json()["findings"]}


def test_cleaned_audit_log_is_reported(airflow):
    Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    airflow.clock.shift(timedelta(hours=2))
    with create_session() as session:
        session.execute(delete(Log))
    Payments(airflow, lambda: add_step("later"))
    assert "audit-log-short" in findings(airflow)
    with create_session() as session:
        early = Log(event="cli_scheduler")
        early.dttm -= timedelta(days=9000)
        session.add(early)
    assert "audit-log-short" not in findings(airflow)


@pytest.mark.parametrize(("role", "is_reported"), [("Op", True), ("User", False)])
def test_registration_role_that_may_mark_approvals(airflow, configure_fab, role, is_reported):
    configure_fab(AUTH_USER_REGISTRATION=True, AUTH_USER_REGISTRATION_ROLE=role)
    assert ("registration-role" in findings(airflow)) == is_reported


@pytest.mark.parametrize(
    ("error", "cause"),
    [(AttributeError("private detail"), "unexpected error"), (ModuleNotFoundError(name="babel"), "babel")],
)
def test_error_page_leads_to_the_doctor_which_reports_the_failure(airflow, monkeypatch, error, cause):
    monkeypatch.setattr(sql, "_match_with_ilike", mock.Mock(side_effect=error))
    browser = TestClient(airflow.client.app, raise_server_exceptions=False)
    browser.portal = airflow.client.portal
    monkeypatch.setattr(airflow, "client", browser)
    page = airflow.call("admin", "GET", "/handoff/inbox?text=pay")
    assert page.status_code == 500
    assert "handoff doctor" in page.text
    assert cause in page.text
    assert "private detail" not in page.text
    assert "feature-broken" in findings(airflow)
