"""The current code finishes the requests that the fixture of release 0.12.0 adds to the earlier ones."""

from __future__ import annotations

import hashlib
import json

import pytest
from tests.system.restored import FIXTURES, database, unpause
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question
from tests.upgrade_fixtures.v0_12_0.record import build_stack


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database. All Dags are paused."""
    folder = tmp_path_factory.mktemp("upgrade")
    bundles = FIXTURES / "v0_12_0/bundles"
    # Programs did not get this variable during the recording, so it is what changes a question now.
    arguments = {"bundles_root": str(bundles), "env": {"RECORDING": "1"}}
    coordinator = {"classpath": "airflow_handoff.coordinators.PythonCoordinator", "kwargs": arguments}
    env = {"AIRFLOW__SDK__COORDINATORS": json.dumps({"python": coordinator})}
    with database("0.12.0", folder) as url, build_stack(folder, url, bundles, **env) as stack:
        yield stack


def answer(stack, dag_id, task_id, option, user="grace", **values):
    """Unpause a Dag, and answer one of its tasks."""
    unpause(stack, dag_id)
    answer_question(stack, dag_id, task_id, option, user=user, **values)


def wait_for_result(stack, dag_id, task_id):
    """Return the result of a task, which must succeed."""
    stack.wait_tasks(dag_id, "open", {task_id: "success"}, timeout=300)
    return stack.xcom(dag_id, "open", task_id)


def count_asset_events(stack, dag_id):
    """Return how many asset events the tasks of a Dag have emitted."""
    return stack.get("assets/events", source_dag_id=dag_id)["total_entries"]


# -- Files and approvers


@pytest.mark.parametrize("task_id", ["resumed", "retried"])
def test_attachments_in_object_storage_are_served_and_approved(upgraded, task_id):
    """Ada had cast the first of two votes."""
    files = f"/handoff/v1/dags/objects/runs/open/requests/{task_id}/files"
    for content in (hashlib.shake_256(b"contract").digest(2_000), b""):
        response = upgraded.client("grace").get(f"{files}/{hashlib.sha256(content).hexdigest()}")
        assert (response.status_code, response.content) == (200, content)
    answer(upgraded, "objects", task_id, "Approve")
    assert wait_for_result(upgraded, "objects", task_id)["chosen_options"] == ["Approve"]


@pytest.mark.parametrize("task_id", ["resumed", "retried"])
def test_vote_of_a_delegate_still_counts(upgraded, task_id):
    """Mira had cast Dora's vote."""
    answer(upgraded, "delegated", task_id, "Approve")
    assert wait_for_result(upgraded, "delegated", task_id)["chosen_options"] == ["Approve"]


def test_request_that_a_delegate_has_reassigned_finishes(upgraded):
    """Mira had reassigned Dora's request to Olaf."""
    answer(upgraded, "delegated", "reassigned", "Approve", user="olaf")
    assert wait_for_result(upgraded, "delegated", "reassigned")["responded_by_user"]["name"] == "olaf"


def test_request_with_an_empty_list_of_approvers_finishes(upgraded):
    """It was opened for any user."""
    answer(upgraded, "unassigned", "approve", "Approve")
    assert wait_for_result(upgraded, "unassigned", "approve")["chosen_options"] == ["Approve"]


# -- Questions and forms


@pytest.mark.parametrize(
    ("task_id", "expected"),
    [("unchanged", ["Recorded", "Approve", 42]), ("unchanged_program", ["Approve", 42])],
)
def test_unchanged_question_without_strict_takes_its_answer(upgraded, task_id, expected):
    """It was asked before the upgrade."""
    answer(upgraded, "lenient", task_id, "Approve")
    assert wait_for_result(upgraded, "lenient", task_id) == expected


@pytest.mark.parametrize(
    ("task_id", "expected"),
    [("changed", ["Recorded", "Approve", 4200]), ("changed_program", ["Approve", 42])],
)
def test_changed_question_without_strict_is_asked_again(upgraded, task_id, expected):
    """It had shown another amount."""
    answer(upgraded, "lenient", task_id, "Reject")
    wait_for_question(upgraded, "lenient", task_id, "**Asked again.")
    answer(upgraded, "lenient", task_id, "Approve")
    assert wait_for_result(upgraded, "lenient", task_id) == expected


def test_stored_decimal_of_once_stays_text(upgraded):
    """Its type was not stored."""
    answer(upgraded, "lenient", "decimal", "OK")
    assert wait_for_result(upgraded, "lenient", "decimal") == "'42.50'"


@pytest.mark.parametrize(("task_id", "reader_id"), [("entered", "measure"), ("asked", "asked")])
def test_form_with_a_secret_passes_it_on(upgraded, task_id, reader_id):
    """The form was opened before the upgrade."""
    unpause(upgraded, "secret")
    values = {"user": "reports", "password": "typed-example"}
    upgraded.answer("secret", "open", task_id, "OK", values, user="grace").raise_for_status()
    assert wait_for_result(upgraded, "secret", reader_id) == len("typed-example")


# -- Downstream tasks


def test_keys_of_a_pending_approval_have_its_correction(upgraded):
    """One task has the key in an f-string, and the other pulls it."""
    answer(upgraded, "keys", "pending", "Approve", path="2024")
    for task_id in ("format_pending", "pull_pending"):
        assert str(wait_for_result(upgraded, "keys", task_id)) == "2024"


def test_keys_of_a_finished_approval_have_its_correction(upgraded):
    """Ada had corrected the path. Its readers are waiting for another approval."""
    answer(upgraded, "keys", "release", "Approve")
    for task_id in ("format_finished", "pull_finished"):
        assert str(wait_for_result(upgraded, "keys", task_id)) == "2025"


def test_join_runs_after_an_approval(upgraded):
    """It also takes the result of a task before the approval."""
    answer(upgraded, "join_approved", "approve", "Approve")
    assert wait_for_result(upgraded, "join_approved", "pay") == 420


def test_rejection_stops_a_join(upgraded):
    """The join has the trigger rule ``none_failed_min_one_success``."""
    answer(upgraded, "join_rejected", "approve", "Reject")
    upgraded.wait_tasks("join_rejected", "open", {"approve": "failed", "pay": "upstream_failed"})


@pytest.mark.parametrize(
    ("dag_id", "option", "event_count"), [("outlet_approved", "Approve", 1), ("outlet_rejected", "Reject", 0)]
)
def test_only_an_approval_emits_an_asset_event(upgraded, dag_id, option, event_count):
    """The event would start other Dags."""
    answer(upgraded, dag_id, "approve", option)
    assert wait_for_result(upgraded, dag_id, "approve")["chosen_options"] == [option]
    assert count_asset_events(upgraded, dag_id) == event_count


def test_input_is_paid_if_nobody_has_corrected_it(upgraded):
    """Ada had cast the first of two votes."""
    answer(upgraded, "correction", "uncorrected", "Approve")
    assert wait_for_result(upgraded, "correction", "pay_uncorrected") == 420


def test_correction_that_no_task_reads_stops_the_payment(upgraded):
    """Ada had corrected 420 to 399."""
    answer(upgraded, "correction", "corrected", "Approve")
    (refusal,) = upgraded.until(
        "the refusal", lambda: upgraded.xcom("correction", "open", "corrected", "handoff_refused")
    )
    assert "would not get this correction" in refusal["reasons"][0]
    assert upgraded.states("correction", "open")["pay_corrected"] is None


def test_only_the_item_that_was_not_replaced_is_deployed(upgraded):
    """Ada had approved eu, which is now asia."""
    unpause(upgraded, "replaced")
    upgraded.answer("replaced", "open", "region", "Approve", map_index=1, user="grace").raise_for_status()
    upgraded.wait_tasks("replaced", "open", {("deploy", 0): "failed", ("deploy", 1): "success"}, timeout=300)
    assert upgraded.xcom("replaced", "open", "deploy", map_index=1) == "us"
