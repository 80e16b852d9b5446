"""What a cluster policy sees of a native Dag, and what the doctor says about the rest."""

from __future__ import annotations

import pytest
from airflow import policies, settings
from airflow.sdk import DAG, BaseOperator
from tests.runtimes.native import entry

pytest.importorskip("airflow.dag_processing.lang_sdk_processor", reason="Requires Airflow 3.4")

DAG_OPTIONS = {"doc_md": "# Sales", "is_paused_upon_creation": True, "max_consecutive_failed_dag_runs": 3}
TASK_OPTIONS = {
    "depends_on_past": True,
    "doc_md": "Ask finance.",
    "max_active_tis_per_dag": 2,
    "max_active_tis_per_dagrun": 1,
    "retry_exponential_backoff": 2,
    "task_display_name": "Sales step",
    "wait_for_downstream": True,
}


def test_rebuilt_dag_has_the_options_of_the_program():
    """A policy that required one of them kept the approval from starting."""
    from airflow_handoff._native.dags import ProgramTask, build_dag

    with DAG("sales", **DAG_OPTIONS) as dag:
        BaseOperator(task_id="approve", **TASK_OPTIONS) >> BaseOperator(task_id="publish", **TASK_OPTIONS)
        ProgramTask.partial(task_id="each", **TASK_OPTIONS).expand(item=[1])
    rebuilt = build_dag({**entry(dag), "approvals": {"approve": {"subject": "Publish?"}}})
    assert {name: getattr(rebuilt, name) for name in DAG_OPTIONS} == DAG_OPTIONS
    for task in rebuilt.tasks:
        assert {name: getattr(task, name) for name in TASK_OPTIONS} == TASK_OPTIONS, task


class SitePolicy:
    """A cluster policy from a plugin."""

    @policies.hookimpl
    def task_policy(self, task):
        """Accept every task."""


def test_doctor_lists_approvals_that_no_policy_reaches(monkeypatch, request):
    """It does so only if there is a policy."""
    from airflow_handoff.doctor import database

    tasks = {"ask": {"_handoff_approval": True}, "pay": {}}
    monkeypatch.setattr(database, "is_readable", lambda: True)
    monkeypatch.setattr(database.dags, "list_native_dag_ids", lambda: ["sales"])
    monkeypatch.setattr(database.dags, "read_serialized_tasks", lambda dag_id: tasks)
    assert list(database.check_program_approvals()) == []
    manager = settings.get_policy_plugin_manager()
    name = manager.register(SitePolicy())
    request.addfinalizer(lambda: manager.unregister(name=name))
    assert [finding.subject for finding in database.check_program_approvals()] == ["sales.ask"]
