"""An action that a guard refuses changes nothing. ``make patch-releases`` runs this on every release."""

from __future__ import annotations

from airflow.api_fastapi.core_api.datamodels.task_instances import BulkTaskInstanceBody
from dev.payments import Payments, add_step, pay

from airflow_handoff.operators.hitl import ApprovalOperator

BULK_MARK = {"task_id": "pay", "new_state": "success", "include_upstream": True, "map_index": -1}
ACTIONS = {
    "mark the run": ("PATCH", "{run}", {"state": "success", "note": "Done"}),
    "mark the run with a mask": ("PATCH", "{run}?update_mask=state", {"state": "success"}),
    "mark the approval": ("PATCH", "{run}/taskInstances/ask", {"new_state": "success", "note": "Done"}),
    "mark with downstream": (
        "PATCH",
        "{run}/taskInstances/plan",
        {"new_state": "success", "include_downstream": True},
    ),
    "mark with upstream": (
        "PATCH",
        "{run}/taskInstances/pay",
        {"new_state": "success", "include_upstream": True},
    ),
    "mark in bulk": (
        "PATCH",
        "{run}/taskInstances",
        {"actions": [{"action": "update", "entities": [BULK_MARK]}]},
    ),
    "clear the input": (
        "POST",
        "{dag}/clearTaskInstances",
        {"dag_run_id": "R", "task_ids": ["plan"], "only_failed": False, "dry_run": False},
    ),
}


def build():
    """Add ``plan >> ask >> step >> pay``."""
    add_step("plan") >> ApprovalOperator(task_id="ask", subject="Pay?") >> add_step("step") >> pay(42)


def snapshot(run):
    """Return what a user sees of the run."""
    found = run.airflow.call("admin", "GET", run.path).json()
    tasks = run.airflow.task_instances(run.dag_id)
    return found["state"], found["note"], [(ti.task_id, ti.state, run.note(ti.task_id)) for ti in tasks]


def send_action(run, action):
    """Try an action as a User."""
    method, path, body = ACTIONS[action]
    path = path.format(run=run.path, dag=f"/api/v2/dags/{run.dag_id}")
    # Airflow 3.2.0 and 3.2.1 ignore an entity that does not name its run, and 3.1 refuses one that does.
    if "actions" in body and "dag_run_id" in BulkTaskInstanceBody.model_fields:
        entity = {**BULK_MARK, "dag_id": run.dag_id, "dag_run_id": "R"}
        body = {"actions": [{"action": "update", "entities": [entity]}]}
    return run.call("bob", method, path, **body)


def test_refused_action_changes_nothing(airflow):
    """Airflow 3.3.1 commits the skipped tasks of a run before it marks the pending ones."""
    run = Payments(airflow, build)
    before = snapshot(run)
    for action in ACTIONS:
        response = send_action(run, action)
        assert snapshot(run) == before, action
        assert response.status_code in (403, 409) or "without an answer" in response.text, action
    run.answer("ask", "Approve")
    assert run.paid == [42]


def test_the_note_of_a_run_can_change_while_an_approval_is_pending(airflow):
    """The mask excludes the state in the body."""
    run = Payments(airflow, build)
    response = run.call("bob", "PATCH", f"{run.path}?update_mask=note", state="success", note="Checked")
    assert (response.status_code, run.run_note(), run.state("ask")) == (200, "Checked", "pending")
