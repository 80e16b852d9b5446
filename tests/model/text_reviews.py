"""Review a text with two approvers."""

from __future__ import annotations

TWO_APPROVERS = {"assigned_users": ["ada", "bob"], "required_approvals": 2}


def read_airflow_tab(run):
    """Return the body that Airflow's own UI shows."""
    path = f"/api/v2/dags/{run.dag_id}/dagRuns/R/taskInstances/review/-1/hitlDetails"
    return run.airflow.call("admin", "GET", path, headers={"sec-fetch-site": "same-origin"}).json()["body"]
