"""The expense example, answered as its documentation and script describe."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
from dev.stack import ROOT, Stack


@pytest.mark.journey
@pytest.mark.proves("waiting", "resume")
@pytest.mark.run("expense_approval")
def test_approval_pauses_a_run(run: Any) -> None:
    """The approval is answered over REST, and the downstream task receives the form."""
    assert run.task_instance("manager_approval")["state"] == run.stack.suspended_state
    (request,) = run.hitl()
    assert request["subject"] == "Mira Holm claims 128.5 EUR"
    answered = run.answer("manager_approval", "Approve", {"cost_center": "0815"}, user="alice")
    assert answered.status_code == 200, answered.text
    assert run.wait_run() == "success"
    posted = run.xcom("accounting_post")
    assert posted == {"posted": 128.5, "cost_center": "0815", "approved_by": "alice"}
    assert run.xcom("manager_approval")["timedout"] is False


def shell(stack: Stack, folder: Path, *command: str) -> subprocess.CompletedProcess[str]:
    """Run a command with the address and the token that the documentation asks for."""
    token = stack.client().headers["authorization"].removeprefix("Bearer ")
    env = {**os.environ, "AIRFLOW_URL": stack.url, "TOKEN": token, "no_proxy": "127.0.0.1"}
    return subprocess.run(
        command, env=env, cwd=folder, capture_output=True, text=True, timeout=240, check=False
    )


def test_the_walk_through_of_the_documentation_runs(stack: Stack, tmp_path: Path) -> None:
    """Trigger, poll to Interrupted, approve, poll to Completed with its result: every block, as printed."""
    page = (ROOT / "docs" / "reference/rest-api.md").read_text()
    blocks = re.findall(r"^```bash\n(.*?)^```", page, re.M | re.S)
    assert len(blocks) == 4
    done = shell(stack, tmp_path, "bash", "-euo", "pipefail", "-c", "\n".join(blocks))
    assert done.returncode == 0, done.stdout + done.stderr
    status = json.loads((tmp_path / "status.json").read_text())
    assert (status["status"], status["outcome"], status["error"]) == ("Completed", "approved", None)
    posted = {"posted": 128.5, "cost_center": "4712", "approved_by": "admin"}
    assert status["result"] == {"accounting_post": posted}


def test_the_script_of_the_examples_rejects(stack: Stack, tmp_path: Path) -> None:
    """``approve_cli.sh`` rejects the request, so the run fails and the script exits with 1."""
    script = str(ROOT / "example_dags" / "approve_cli.sh")
    done = shell(stack, tmp_path, script, "no", "seen by the script")
    assert done.returncode == 1, done.stdout + done.stderr
    found = json.loads(done.stdout.splitlines()[-1])
    assert (found["status"], found["error"]["code"]) == ("Failed", "HumanRejected")
