"""In a user's project, notifiers use the connections of ``conftest.py``, but not those of the shell."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from dev.receivers import build_smtp_environment, run_mail_server

DAG_FILE = """
from airflow.sdk import DAG
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

with DAG("expense"):
    names = ("shell", "ci", "mock")
    notifiers = [RequestMail(smtp_conn_id=name, shared=f"{name}@example.org") for name in names]
    ApprovalOperator(task_id="approve", subject="Pay?", notifiers=notifiers)
"""
TEST_FILE = """
def test_expense(human):
    human.will("approve", "Approve")
    assert len(human.run("expense.py").notifications) == 3
"""
#: Cadwyn's class is replaced, as if a later release had changed it.
CHANGED_CADWYN = """
from cadwyn import route_generation

class Final(route_generation._EndpointTransformer):
    def __init_subclass__(cls):
        raise TypeError("changed")

route_generation._EndpointTransformer = Final
"""


@pytest.fixture
def run_module(tmp_path):
    """Return a function that runs a module in the project, and returns its output and who got an email."""
    with run_mail_server() as (port, emails):
        (connection,) = build_smtp_environment(port).values()
        (tmp_path / "expense.py").write_text(DAG_FILE)
        (tmp_path / "test_expense.py").write_text(TEST_FILE)
        (tmp_path / "answers.yaml").write_text("- {task: approve, choose: Approve}")
        (tmp_path / "changed_cadwyn.py").write_text(CHANGED_CADWYN)
        (tmp_path / "conftest.py").write_text(f"import os\nos.environ['AIRFLOW_CONN_MOCK'] = {connection!r}")
        environment = os.environ | {"AIRFLOW_CONN_SHELL": connection, "AIRFLOW_CONN_CI": connection}
        del environment["HANDOFF_INHERITED_CONNECTIONS"]  # It is the outermost pytest.

        def run(command):
            command = [sys.executable, "-m", *command.split()]
            done = subprocess.run(
                command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
            )
            assert done.returncode == 0, done.stdout + done.stderr
            return done.stdout + done.stderr, sorted(email["To"].partition("@")[0] for email in emails)

        yield run


def test_worker_of_xdist_tells_the_shell_from_conftest(run_module):
    """It inherits both. The summary names the ways to opt in, and has no warnings."""
    output, recipients = run_module("pytest -n 1 -p no:asyncio --handoff-allow-connection=ci")
    assert recipients == ["ci", "mock"]
    assert "handoff: 1 message was withheld from shell." in output
    assert all(name in output for name in ("allow_connections=", "-allow-connection", "handoff_allow_"))
    assert "warning" not in output.lower()


@pytest.mark.full
def test_ini_option_opts_in_even_with_another_cadwyn(run_module):
    """The test is only slower."""
    output, recipients = run_module("pytest -p no:asyncio -p changed_cadwyn -o handoff_allow_connections=ci")
    assert recipients == ["ci", "mock"]
    assert "Airflow started in" in output


@pytest.mark.full
def test_command_uses_only_allowed_connections(run_module):
    """A connection that is not defined is withheld too."""
    output, recipients = run_module(
        "airflow_handoff.cli test expense.py --answers answers.yaml --allow-connection ci"
    )
    assert recipients == ["ci"]
    assert "2 messages were withheld from mock, shell. To send them, pass --allow-connection" in output
