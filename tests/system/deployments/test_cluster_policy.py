"""The manual's cluster policy, in the ``airflow_local_settings.py`` of a real Airflow."""

from __future__ import annotations

import shutil

import pytest
from dev.stack import ROOT, Stack
from tests.system.conftest import Run

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]
DAGS = ROOT / "tests" / "system" / "dags" / "site"
APPROVALS = {
    "plain": -1,
    "mapped": 0,
    "decorated": -1,
    "mapped_decorated": 0,
    "subclass": -1,
    "mapped_subclass": 0,
    "computed": -1,
}


def test_every_approval_needs_two_users_other_than_the_requester(airflow_version, tmp_path):
    """The site also has a default execution timeout, which must not become a deadline."""
    shutil.copy(
        ROOT / "example_dags" / "config" / "airflow_local_settings.py", tmp_path / "airflow_local_settings.py"
    )
    env = {"PYTHONPATH": str(tmp_path), "AIRFLOW__CORE__DEFAULT_TASK_EXECUTION_TIMEOUT": "3600"}
    with Stack(airflow_version, DAGS, database="postgresql", env=env) as stack:
        run = Run(stack, "payments", stack.trigger("payments"))
        run.wait_settled()
        for task_id, index in APPROVALS.items():
            query = {"dag_id": run.dag_id, "run_id": run.run_id, "task_id": task_id, "map_index": index}
            assert "0 of 2" in stack.client("alice").get("/handoff/answer", params=query).text, task_id
            assert run.answer(task_id, "Approve", map_index=index, user="admin").status_code == 403
        assert all(item["expires_at"] is None for item in stack.client().get(run.route).json()["interrupts"])
        for user in ("alice", "bob"):
            assert run.states()["pay"] is None
            for task_id, index in APPROVALS.items():
                assert run.answer(task_id, "Approve", map_index=index, user=user).status_code == 200
        assert (run.wait_run(), run.states()["pay"]) == ("success", "success")
