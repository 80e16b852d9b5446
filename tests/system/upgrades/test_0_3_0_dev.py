"""Runs that commit 698f95c9 left can be finished by the current code. Their Dags are paused until a test."""

from __future__ import annotations

import pytest
from tests.system.restored import database, find_environment, unpause
from tests.upgrade_fixtures.commit_698f95c9.record import MAPPED, answer, deployment

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def upgraded(airflow_version, tmp_path_factory):
    """Airflow with the current code on the recorded database, in which the waiting tasks can now start."""
    folder, name = tmp_path_factory.mktemp("upgrade"), f"698f95c9-{airflow_version}"
    if airflow_version not in ("3.1", "3.4"):
        pytest.skip("nothing was recorded on this version")
    with database(name, folder) as url, deployment(find_environment(name), folder, url) as stack:
        stack.until("a new Dag version", lambda: stack.get("dags/single/dagVersions")["total_entries"] > 1)
        stack.client().post("/api/v2/pools", json={"name": "payments", "slots": 4}).raise_for_status()
        yield stack


def paid(stack, dag_id, run_id):
    assert stack.wait_run(dag_id, run_id, timeout=600) == "success", stack.describe(dag_id, run_id)
    instances = [one for one in stack.task_instances(dag_id, run_id) if one["task_id"] == "pay"]
    indexes = [one["map_index"] for one in instances if one["state"] == "success"]
    return sorted(stack.xcom(dag_id, run_id, "pay", map_index=index) for index in indexes)


@pytest.mark.parametrize("dag_id", MAPPED)
def test_exactly_the_approved_items_are_paid(upgraded, dag_id):
    unpause(upgraded, dag_id)
    answer(upgraded, dag_id, "open", "review", "Approve", 2)
    answer(upgraded, dag_id, "begun", "review", "Approve", 1)
    answer(upgraded, dag_id, "begun", "review", "Reject", 2)
    assert {run_id: paid(upgraded, dag_id, run_id) for run_id in ("open", "decided", "begun")} == {
        "open": ["A", "C"],
        "decided": ["B", "C"],
        "begun": ["A", "B"],
    }


def test_version_3_state_keeps_its_revised_result_and_its_vote(upgraded):
    unpause(upgraded, "single")
    answer(upgraded, "single", "open", "revised", "Approve", user="grace")
    upgraded.wait_tasks("single", "open", {"revised": "success"})
    assert upgraded.xcom("single", "open", "revised") == "Refund 42 EUR before"


def test_scheduled_delegation_applies_only_from_its_start(upgraded):
    unpause(upgraded, "single")
    assert upgraded.answer("single", "open", "delegated", "Approve", user="ada").status_code == 403
    answer(upgraded, "single", "open", "delegated", "Approve", user="mira")
    upgraded.wait_tasks("single", "open", {"delegated": "success"})
