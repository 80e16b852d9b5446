"""``airflow dags test`` waits for a pending request, as the testing guide describes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from dev.stack import Stack

DAG = """
from airflow.sdk import dag, task
from airflow_handoff.operators.hitl import ApprovalOperator

@dag(schedule=None, is_paused_upon_creation=True)
def expense():
    @task
    def pay(): return "paid"

    users = ["alice", "bob", "carol"]
    ApprovalOperator(task_id="approve", subject="Pay?", assigned_users=users, required_approvals=2) >> pay()

expense()
"""


@pytest.mark.full
@pytest.mark.since("3.3")
def test_run_continues_after_a_quorum(airflow_version: str, tmp_path: Path) -> None:
    """The votes arrive through the REST API, while the Dag is paused."""
    (tmp_path / "expense.py").write_text(DAG)
    log = tmp_path / "output.log"
    with Stack(airflow_version, tmp_path) as stack, log.open("w") as output:
        stack.wait_dag("expense")
        stack.stop("scheduler")  # The command must not need it.
        command = [stack.venv / "bin" / "airflow", "dags", "test", "expense"]
        with subprocess.Popen(command, env=stack.env, stdout=output, stderr=output) as process:
            try:
                stack.until("the request", lambda: "Waiting for Human-in-the-loop input" in log.read_text())
                (run_id,) = [run["dag_run_id"] for run in stack.get("dags/expense/dagRuns")["dag_runs"]]
                for user in ("alice", "carol"):
                    assert stack.states("expense", run_id)["pay"] is None
                    reply = stack.answer("expense", run_id, "approve", "Approve", user=user)
                    assert reply.status_code == 200, reply.text
                assert process.wait(timeout=180) == 0, log.read_text()
            finally:
                process.kill()
        assert stack.xcom("expense", run_id, "pay") == "paid"
