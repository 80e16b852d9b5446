"""A parent Dag can trust the state of its child."""

from __future__ import annotations

import pytest


def start_version(stack, version):
    """Trigger the parent, and wait until its child asks."""
    run_id = stack.trigger("promotion", {"version": version})
    stack.wait_tasks("promotion", run_id, {"stage": "running"})
    path = f"/api/v2/dags/staging/dagRuns/version_{version}"
    stack.until("the child's run", lambda: stack.client().get(path).is_success)
    stack.wait_tasks("staging", f"version_{version}", {"approve": stack.suspended_state})
    return run_id


@pytest.mark.compat
def test_parent_promotes_only_the_version_that_its_child_approved(stack):
    """The superseded run's only leaf is a rollback, which must neither run nor hide the failure."""
    stack.wait_dag("staging")
    first, second = (start_version(stack, version) for version in ("old", "new"))
    stack.answer("staging", "version_new", "approve", "Approve").raise_for_status()
    stack.wait_run("staging", "version_old")
    assert stack.states("staging", "version_old") == {
        "approve": "failed",
        "deploy": "upstream_failed",
        "rollback": "upstream_failed",
    }
    assert [stack.wait_run("promotion", run_id) for run_id in (first, second)] == ["failed", "success"]
    assert [stack.xcom("promotion", run_id, "promote") for run_id in (first, second)] == [None, "new"]
