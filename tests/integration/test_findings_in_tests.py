"""An author who only tests a Dag sees its findings, and they fail nothing."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

pytestmark = pytest.mark.full
DAG_FILE = """
from airflow.sdk import DAG, task
from airflow_handoff.operators.hitl import HITLOperator
from wording import SUBJECT

@task
def pay(): ...

with DAG("expense"):
    HITLOperator(task_id="approve", subject=SUBJECT, options=["Approve", "Reject"]) >> pay()
"""
TEST_FILE = """
def test_expense(human):
    human.will("approve", "Approve")
    run = human.run("dags/team/expense.py")
    assert [finding.name for finding in run.findings] == ["ignored-answer"]
"""


@pytest.fixture
def run_module(tmp_path):
    """Return a function that runs a Python module in a project, and expects it to succeed."""
    (tmp_path / "dags/team").mkdir(parents=True)
    (tmp_path / "dags/team/expense.py").write_text(DAG_FILE)
    (tmp_path / "dags/wording.py").write_text("SUBJECT = 'Pay?'")
    (tmp_path / "test_expense.py").write_text(TEST_FILE)
    (tmp_path / "answers.yaml").write_text("- {task: approve, choose: Approve}")

    def run(command):
        done = subprocess.run(
            [sys.executable, "-m", *command.split()],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    return run


def test_pytest_lists_the_findings(run_module):
    """They are not Python warnings, and they reach the controller of pytest-xdist."""
    output = run_module("pytest -n 1 -p no:asyncio -W error::UserWarning").stdout
    assert "dags/team/expense.py: ignored-answer: " in output


def test_the_command_prints_the_findings(run_module):
    """They are on stderr, and in the JSON."""
    done = run_module("airflow_handoff.cli test dags/team/expense.py --answers answers.yaml --quiet --json")
    assert "ignored-answer" in done.stderr
    assert [finding["task_id"] for finding in json.loads(done.stdout)["findings"]] == ["approve"]
