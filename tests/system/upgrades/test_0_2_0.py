"""Runs that release 0.2.0 left on Airflow 3.4 can be finished by the current code."""

from __future__ import annotations

import json

import pytest
from tests.system.restored import database
from tests.upgrade_fixtures.v0_2_0.record import answer, deployment

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database, after it has parsed the Dags again."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database("0.2.0", folder) as url, deployment(folder, url) as stack:
        stack.until(
            "a new Dag version", lambda: stack.get("dags/same_input/dagVersions")["total_entries"] > 1
        )
        yield stack


def result(stack, task_id, dag_id="pending"):
    stack.wait_tasks(dag_id, "may", {task_id: "success"})
    return stack.xcom(dag_id, "may", task_id)


def test_version_2_state_keeps_its_vote(upgraded):
    assert answer(upgraded, "pending", "calendar", "Approve", user="grace") == 200
    assert [vote["respondent"]["id"] for vote in result(upgraded, "calendar")["votes"]] == ["ada", "grace"]


def test_typed_form_keeps_its_correction(upgraded):
    assert answer(upgraded, "pending", "typed", "Approve", user="grace") == 200
    released = json.dumps(result(upgraded, "typed"))
    assert [part in released for part in ("1200.25", "2027-01-15", "before")] == [True] * 3, released


def test_once_is_not_repeated_by_a_retry(upgraded):
    assert answer(upgraded, "pending", "charged", "yes") == 200
    assert result(upgraded, "charged") == ["receipt before", "yes"]


def test_result_that_the_revision_did_not_replace_is_shown_again(upgraded):
    assert answer(upgraded, "pending", "revised", "Approve") == 200

    def is_shown():
        (request,) = upgraded.hitl("pending", "may", task_id="revised")
        return "Refund 4200 EUR" in request["body"] and not request["response_received"]

    upgraded.until("the original result", is_shown)
    assert answer(upgraded, "pending", "revised", "Approve") == 200
    assert result(upgraded, "revised") == "Refund 4200 EUR"


@pytest.mark.parametrize("dag_id", ["same_input", "approved_output"])
def test_half_answered_mapped_approval_pays_the_approved_items(upgraded, dag_id):
    assert answer(upgraded, dag_id, "review", "Approve", index=2) == 200
    assert upgraded.wait_run(dag_id, "may") == "success"
    paid = [
        one
        for one in upgraded.task_instances(dag_id, "may")
        if (one["task_id"], one["state"]) == ("pay", "success")
    ]
    assert sorted(upgraded.xcom(dag_id, "may", "pay", map_index=one["map_index"]) for one in paid) == [
        "A",
        "C",
    ]


def test_earlier_rejection_stops_the_payment(upgraded):
    path = "/api/v2/dags/rejected/dagRuns/may/taskInstances/prepare"
    assert upgraded.client("ada").patch(path, json={"new_state": "success"}).status_code == 200
    upgraded.clear("rejected", "may", ["pay"])
    assert "excludes" in upgraded.wait_tasks("rejected", "may", {"pay": "skipped"})["pay"]["note"]
