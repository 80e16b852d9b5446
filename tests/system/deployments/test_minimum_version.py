"""Approvals on Airflow 3.1.0, which lacks several APIs of later 3.1 releases."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from dev.stack import ROOT, Stack

pytestmark = pytest.mark.full

DAG = """
from airflow.sdk import DAG, task
from airflow_handoff.operators.hitl import ApprovalOperator

@task
def publish():
    pass

with DAG("minimum", schedule=None):
    ApprovalOperator(
        task_id="approve", subject="Publish?", assigned_users=["admin", "alice", "bob"],
        required_approvals=2, allow_self_approval=False,
    ) >> publish()
"""


def test_policy_is_enforced(tmp_path: Path) -> None:
    """The requester and other users are denied, two assignees approve, and the doctor lists the limits."""
    (tmp_path / "minimum.py").write_text(DAG)
    with Stack("3.1.0", tmp_path) as stack:
        stack.wait_dag("minimum")
        run_id = stack.trigger("minimum")
        stack.wait_tasks("minimum", run_id, {"approve": "deferred"})
        for user, status in {"admin": 403, "operator": 403, "alice": 200, "bob": 200}.items():
            response = stack.answer("minimum", run_id, "approve", "Approve", user=user)
            assert response.status_code == status, (user, response.text)
        assert stack.wait_run("minimum", run_id) == "success"
        output = subprocess.check_output([stack.venv / "bin" / "handoff", "doctor", "--json"], env=stack.env)
        assert "version-limit" in {finding["check"] for finding in json.loads(output)["findings"]}


def test_human_fixture() -> None:
    """The fixture's own tests pass, except for self-approval, which needs the plugin on this version."""
    command = [ROOT / ".venv-3.1.0" / "bin" / "python", "-m", "pytest", "-q", "tests/inprocess/test_human.py"]
    subprocess.run([*command, "-k", "not test_triggering_user_cannot_approve"], cwd=ROOT, check=True)
