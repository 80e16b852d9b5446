"""A parent Dag can trust the state of its child."""

from __future__ import annotations

import pytest


def start_version(airflow, version):
    """Trigger the parent, and wait until its child asks."""
    run_id = airflow.trigger("promotion", {"version": version})
    airflow.wait_tasks("promotion", run_id, {"stage": "running"})
    path = f"/api/v2/dags/staging/dagRuns/version_{version}"
    airflow.until("the child's run", lambda: airflow.client().get(path).is_success)
    airflow.wait_tasks("staging", f"version_{version}", {"approve": airflow.suspended_state})
    return run_id


@pytest.mark.compat
def test_parent_promotes_only_the_version_that_its_child_approved(airflow):
    """Version 1 is superseded. Its only leaf is a rollback, which must neither run nor hide the failure."""
    airflow.wait_dag("staging")
    first, second = (start_version(airflow, version) for version in ("1", "2"))
    airflow.answer("staging", "version_2", "approve", "Approve").raise_for_status()
    assert (airflow.wait_run("promotion", first), airflow.wait_run("promotion", second)) == (
        "failed",
        "success",
    )
    assert [airflow.xcom("promotion", run_id, "promote") for run_id in (first, second)] == [None, "2"]
    assert airflow.states("staging", "version_1")["rollback"] == "upstream_failed"
