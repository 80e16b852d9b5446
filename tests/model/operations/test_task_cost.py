"""Count what a task asks of the API server, and what that server does for it."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.models import TaskInstance
from airflow.models.serialized_dag import SerializedDagModel
from airflow.providers.standard.operators import hitl as standard
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.utils.session import create_session
from dev.payments import Payments, pay
from sqlalchemy import delete

from airflow_handoff._supervisor.limits import read_task_options
from airflow_handoff.operators.hitl import ApprovalOperator


@pytest.mark.compat
def test_plain_approval_makes_at_most_three_calls_more_than_the_standard_one(airflow, monkeypatch):
    """These push its link, its outcome and its keys."""
    calls = []
    send_request = airflow.execution_api.request

    def record_call(method, url, **request):
        if "/execution/" in url:
            calls.append(f"{method} {url}")
        return send_request(method, url, **request)

    def list_calls(operator_class):
        calls.clear()
        run = Payments(airflow, lambda: operator_class(task_id="ask", subject="Pay?") >> pay("A"))
        run.answer("ask", "Approve")
        assert run.paid == ["A"]
        return list(calls)

    monkeypatch.setattr(airflow.execution_api, "request", record_call)
    standard_calls, handoff_calls = list_calls(standard.ApprovalOperator), list_calls(ApprovalOperator)
    assert standard_calls
    assert len(handoff_calls) <= len(standard_calls) + 3, handoff_calls


def build_steps(seconds):
    for name in ("first", "second"):
        EmptyOperator(task_id=name, execution_timeout=timedelta(seconds=seconds))


def read_timeout(airflow, run, task_id):
    return read_task_options(str(airflow.task_instance(run.dag_id, task_id).id)).timeout_seconds


def test_options_of_all_tasks_come_from_one_deserialized_dag(airflow, monkeypatch):
    run = Payments(airflow, lambda: build_steps(10))
    assert read_timeout(airflow, run, "first") == 10
    monkeypatch.delattr(SerializedDagModel, "dag")
    assert read_timeout(airflow, run, "second") == 10


def test_options_follow_a_version_that_airflow_updates_in_place(airflow):
    """It does so if the version has no task instances."""
    run = Payments(airflow, lambda: build_steps(10))
    version_id = airflow.task_instance(run.dag_id, "first").dag_version_id
    assert read_timeout(airflow, run, "first") == 10
    with create_session() as session:
        session.execute(delete(TaskInstance).where(TaskInstance.dag_id == run.dag_id))
    assert airflow.call("admin", "DELETE", run.path).is_success
    run.deploy(lambda: build_steps(20))
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="R", logical_date=None)
    assert airflow.task_instance(run.dag_id, "first").dag_version_id == version_id
    assert read_timeout(airflow, run, "first") == 20
