"""The start check and the guard against partial clears, with Airflow's scheduler and workers."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.compat


@pytest.mark.run("unapproved_mapped")
@pytest.mark.journey
def test_only_approved_items_are_paid(run):
    """A is rejected twice, B is approved after a revision, and C is approved."""

    def is_revised(index):
        requests = [one for one in run.hitl() if one["task_instance"]["map_index"] == index]
        return requests and "half" in requests[0]["body"] and not requests[0]["response_received"]

    for index, option in enumerate(("Reject", "Reject", "Approve")):
        assert run.answer("review", option, map_index=index).status_code == 200
    for index, option in enumerate(("Reject", "Approve")):
        run.stack.until("the revision", lambda index=index: is_revised(index))
        assert run.answer("review", option, map_index=index).status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert [run.states()["pay", index] for index in range(3)] == ["skipped", "success", "success"]
    assert [run.states()["pay_approved", index] for index in range(2)] == ["success"] * 2


@pytest.mark.run("unapproved_chain")
@pytest.mark.journey
def test_user_cannot_get_past_a_pending_approval(run):
    """Clearing the input is refused, and marking the next task fails the payment without retries."""
    alice = run.stack.client("alice")
    clear = {"dag_run_id": run.run_id, "task_ids": ["total"], "only_failed": False, "dry_run": False}
    refused = alice.post(f"/api/v2/dags/{run.dag_id}/clearTaskInstances", json=clear)
    assert (refused.status_code, "Also clear ask" in refused.text) == (409, True), refused.text
    assert run.states()["total"] == "success"
    assert alice.patch(f"{run.api}/taskInstances/prepare", json={"new_state": "success"}).status_code == 200
    denied = run.wait_tasks({"pay": "failed"})["pay"]
    assert (denied["try_number"], "ask is still pending" in denied["note"]) == (1, True)
    run.stack.until("the failure callback", (run.stack.home / f"failed_{run.run_id}").exists)
    assert run.answer("ask", "Approve").status_code == 200
    run.wait_run()
    run.clear(["pay"])
    run.wait_tasks({"pay": "success"})
