"""A fix that is deployed while runs are open does not make Handoff skip the chosen work."""

from __future__ import annotations

from pathlib import Path

import pytest
from dev.stack import Stack

pytestmark = [pytest.mark.full, pytest.mark.compat]
SOURCE = (Path(__file__).parents[1] / "dags" / "edited" / "payments.py").read_text()
DAG_IDS = ("threshold", "retried", "per_item", "short_circuit", "person", "new_approval")


@pytest.fixture(scope="module")
def fixed(airflow_version, tmp_path_factory):
    """An Airflow with the fix, which was deployed after the run ``R`` of each Dag had reached the bug."""
    file = tmp_path_factory.mktemp("dags") / "edited.py"
    file.write_text(SOURCE)
    with Stack(airflow_version, file.parent, database="postgresql") as stack:
        for dag_id in (*DAG_IDS, "pending"):
            stack.trigger(dag_id, run_id="R")
        stack.wait_tasks("person", "R", {"choose": stack.suspended_state}, timeout=600)
        stack.retry_while_delayed(lambda: stack.answer("person", "R", "choose", "Work")).raise_for_status()
        stack.wait_tasks("retried", "R", {"load": "up_for_retry"}, timeout=600)
        for dag_id in DAG_IDS:
            stack.until(
                f"the failure in {dag_id}", lambda dag_id=dag_id: has_failed(stack, dag_id), timeout=600
            )
        stack.wait_tasks("pending", "R", {"ask": stack.suspended_state}, timeout=600)
        file.write_text(SOURCE.replace("IS_FIXED = False", "IS_FIXED = True"))
        for dag_id in DAG_IDS:
            stack.until(f"the new {dag_id}", lambda dag_id=dag_id: count_versions(stack, dag_id) == 2)
        yield stack


def has_failed(stack, dag_id):
    """Return whether every instance of the broken task has run."""
    states = [ti["state"] for ti in stack.task_instances(dag_id, "R") if ti["task_id"] == "load"]
    return bool(states) and set(states) <= {"failed", "up_for_retry"}


def count_versions(stack, dag_id):
    """Return the number of stored versions of a Dag."""
    return stack.get(f"dags/{dag_id}/dagVersions")["total_entries"]


def clear_failed(stack, dag_id):
    """Clear the failed tasks as a User."""
    stack.wait_run(dag_id, "R", timeout=600)  # Otherwise the scheduler could finish the run after the clear.
    body = {"dry_run": False, "only_failed": True}
    stack.client("bob").post(f"/api/v2/dags/{dag_id}/dagRuns/R/clear", json=body).raise_for_status()


def read_payments(stack, dag_id):
    """Return the states of the instances of ``pay``."""
    return [ti["state"] for ti in stack.task_instances(dag_id, "R") if ti["task_id"] == "pay"]


@pytest.mark.parametrize(("dag_id", "count"), [("threshold", 1), ("per_item", 2), ("person", 1)])
def test_work_runs_after_its_path_has_got_a_new_first_task(fixed, dag_id, count):
    """The choice is that of a plain branch, of one in a mapped group, or of a user."""
    clear_failed(fixed, dag_id)
    fixed.wait_tasks(dag_id, "R", {("pay", 0) if count > 1 else "pay": "success"}, timeout=600)
    fixed.until("every payment", lambda: read_payments(fixed, dag_id) == ["success"] * count)
    assert fixed.run(dag_id, "R")["note"] is None


def test_work_runs_if_the_fix_is_deployed_during_a_retry_delay(fixed):
    """Nobody clears anything."""
    assert fixed.wait_run("retried", "R", timeout=900) == "success"
    assert read_payments(fixed, "retried") == ["success"]


def test_work_after_a_short_circuit_runs_once_it_is_approved(fixed):
    """A short circuit does not skip its new child."""
    clear_failed(fixed, "short_circuit")
    fixed.wait_tasks("short_circuit", "R", {"ask": fixed.suspended_state, "validate": "success"}, timeout=600)
    fixed.retry_while_delayed(lambda: fixed.answer("short_circuit", "R", "ask", "Approve")).raise_for_status()
    fixed.wait_tasks("short_circuit", "R", {"pay": "success"}, timeout=600)


def test_work_after_a_new_approval_fails_until_its_note_is_followed(fixed):
    """The remedy does not repeat ``fetch``, and removes both notes."""
    clear_failed(fixed, "new_approval")
    assert fixed.wait_run("new_approval", "R", timeout=600) == "failed"
    assert "Clear choose, validate and" in fixed.task_instance("new_approval", "R", "load")["note"]
    assert "Handoff did not start load." in fixed.run("new_approval", "R")["note"]
    fixed.clear("new_approval", "R", ["choose", "validate"])
    fixed.wait_tasks("new_approval", "R", {"validate": fixed.suspended_state}, timeout=600)
    fixed.retry_while_delayed(
        lambda: fixed.answer("new_approval", "R", "validate", "Approve")
    ).raise_for_status()
    fixed.wait_tasks("new_approval", "R", {"validate": "success"}, timeout=600)
    clear_failed(fixed, "new_approval")
    fixed.wait_tasks("new_approval", "R", {"pay": "success"}, timeout=600)
    assert fixed.task_instance("new_approval", "R", "load")["note"] is None
    assert fixed.run("new_approval", "R")["note"] is None


def test_request_page_warns_that_airflow_will_skip_a_pending_request(fixed):
    """Airflow applies the trigger rule again when the answer wakes the task."""
    fixed.wait_tasks("pending", "R", {"validate": "skipped"}, timeout=600)
    page = fixed.client().get(
        "/handoff/answer", params={"dag_id": "pending", "run_id": "R", "task_id": "ask"}
    )
    assert "now needs the skipped task validate" in page.text
