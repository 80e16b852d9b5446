"""The record keeps a long body and the name of its Dag."""

from __future__ import annotations

import pytest
from airflow.models import Log
from airflow.sdk.definitions._internal.contextmanager import DagContext
from airflow.utils.session import create_session
from dev.payments import Payments
from sqlalchemy import delete, func, select
from tests.model.audit_downloads import read_entries
from tests.model.history_pages import open_request_page, read_list_rows

from airflow_handoff.decorators import task
from airflow_handoff.operators.hitl import ApprovalOperator

BODY = "Terms and conditions. " * 230 + "Amount: 9,999.00 EUR"
CUT = "only part of this request"


def build_operator():
    ApprovalOperator(task_id="ask", subject="Pay?", body=BODY, required_approvals=2)


def build_function():
    task.approval(task_id="ask", subject="Pay?", body=BODY, required_approvals=2)(lambda: {"amount": 1})()


@pytest.mark.parametrize("build", [build_operator, build_function])
def test_a_long_body_is_kept_whole_and_once(airflow, build):
    run = Payments(airflow, build)
    for user in ("ada", "bob"):
        run.answer("ask", "Approve", user=user)
    assert run.call("rita", "DELETE", run.path).is_success
    page = open_request_page(run).text
    assert ("9,999.00 EUR" in page, CUT in page) == (True, False)
    entry, _ = read_entries(run)
    (file,) = entry["files"]
    assert ("9,999.00" in entry["body"], entry["truncated"], file["name"]) == (False, True, "body.md")
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/requests/ask/files/{file['sha256']}"
    assert airflow.call("ada", "GET", path).text == BODY
    copies = {"dag_id": run.dag_id, "event": "handoff_file"}
    with create_session() as session:
        assert session.scalar(select(func.count(Log.id)).filter_by(**copies)) == 1
        session.execute(delete(Log).filter_by(**copies))
    assert CUT in open_request_page(run).text


def test_a_deleted_dag_keeps_its_name(airflow):
    def build():
        DagContext.get_current().dag_display_name = "Vendor onboarding"
        ApprovalOperator(task_id="ask", subject="Pay?")

    run = Payments(airflow, build)
    run.answer("ask", "Approve")
    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
    for dates in ({}, {"since": ""}):
        (row,) = read_list_rows(run, text="vendor onboarding", **dates)
        assert "Vendor onboarding · R" in row
    assert read_list_rows(run, text="dag_name") == []
    assert "Vendor onboarding" in open_request_page(run).text
