"""Commands that run HITL and non-Python tasks without a scheduler."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import yaml
from dev.stack import ROOT, Stack
from tests.system.commands import environment
from tests.system.conftest import SETTINGS

PRICES = ROOT / "example_dags" / "prices_runtime.py"
EXPENSE = ROOT / "example_dags" / "expense_approval.py"
SAID = "discounting 3 prices by 10 percent"
AGENT = """
import json, subprocess, sys

handoff = [sys.executable, "-m", "airflow_handoff.cli"]
watch = subprocess.Popen([*handoff, "pending", "--watch", "--json"], stdout=subprocess.PIPE, text=True)
try:
    request = json.loads(watch.stdout.readline())
    subprocess.run([*handoff, "answer", request["request"], "Approve"], check=True)
finally:
    watch.terminate()
    watch.wait()
"""


class ApiOnly(Stack):
    """An Airflow without the scheduler, which would take the tasks of ``airflow dags test``."""

    @property
    def component_names(self) -> tuple[str, ...]:
        """Only the api-server is up."""
        return ("api-server",)


@pytest.fixture(scope="module")
def deployment(airflow_version: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """A configuration, and a database with the Dags in it."""
    # `airflow dags test` finds a file in the first bundle only.
    folders = [ROOT / "example_dags", ROOT / "tests" / "system" / "dags"]
    xcoms = {"AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_PATH": f"file://{tmp_path_factory.mktemp('xcoms')}"}
    with ApiOnly(airflow_version, folders, env=SETTINGS | xcoms) as made:
        made.airflow("dags", "reserialize")
        yield made


@pytest.mark.full
@pytest.mark.since("3.3")  # 3.2 runs no Python task in these commands
def test_airflow_dags_test(deployment: Stack) -> None:
    """The run succeeds, and the program's log is on the terminal."""
    text = deployment.airflow("dags", "test", "prices_runtime", "-f", str(PRICES))
    assert SAID in text
    assert "state=success" in text


@pytest.mark.full
@pytest.mark.since("3.3")  # 3.2 runs no Python task in these commands
def test_airflow_tasks_test(deployment: Stack) -> None:
    """The command exits with 0 regardless of the task's result."""
    text = deployment.airflow("tasks", "test", "runtime_values", "pair", "2026-01-01")
    assert "pairing in python" in text
    assert "Task failed" not in text


@pytest.mark.full
@pytest.mark.since("3.3")  # 3.2 runs no Python task in these commands
def test_an_agent_answers_a_run_of_dags_test(deployment: Stack, tmp_path: Path) -> None:
    """One process runs the Dag, another reads ``pending --watch --json`` and answers: the run ends."""
    command = [
        str(deployment.venv / "bin" / "airflow"),
        "dags",
        "test",
        "expense_approval",
        "-f",
        str(EXPENSE),
    ]
    log = tmp_path / "dags-test.log"
    with log.open("w") as output:
        testing = subprocess.Popen(command, env=deployment.env, stdout=output, stderr=subprocess.STDOUT)
        try:
            env = environment(deployment)
            agent = subprocess.run([sys.executable, "-c", AGENT], env=env, timeout=240, check=False)
            assert agent.returncode == 0, log.read_text()[-3000:]
            assert testing.wait(timeout=120) == 0, log.read_text()[-3000:]
        finally:
            testing.kill()
            testing.wait()
    (run,) = deployment.get("dags/expense_approval/dagRuns")["dag_runs"]
    assert run["state"] == "success"


def test_a_run_is_served(airflow_version: str, tmp_path: Path) -> None:
    """``handoff test --serve`` waits for an answer through its API server."""
    program = ROOT / f".venv-{airflow_version}" / "bin" / "handoff"
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    log = tmp_path / "log"
    with log.open("wb") as errors:
        process = subprocess.Popen(
            [str(program), "test", str(EXPENSE), "--serve"],
            env={**kept, "AIRFLOW_HOME": str(tmp_path / "home")},
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
        try:
            lines: list[str] = []
            assert process.stdout is not None
            for line in process.stdout:
                lines.append(line)
                if "field cost_center" in line:
                    break
            reported = "".join(lines)
            found = re.search(r"HANDOFF_PROFILES=(\S+);", reported)
            assert found, reported + log.read_text()
            profile = yaml.safe_load(Path(found[1]).read_text())["default"]
            headers = {"Authorization": f"Bearer {profile['token']}"}
            with httpx.Client(
                base_url=profile["url"], headers=headers, timeout=60, trust_env=False
            ) as client:
                (row,) = client.get("/api/v2/dags/~/dagRuns/~/hitlDetails").json()["hitl_details"]
                ti = row["task_instance"]
                path = f"/handoff/v1/runs/{ti['dag_run_id']}/approve/{ti['task_id']}"
                answer = client.post(path, json={"approved": True, "data": {"cost_center": "1234"}})
                assert answer.status_code == 200, answer.text
            rest = process.stdout.read()
            assert process.wait(timeout=120) == 0, rest + log.read_text()
            assert "accounting_post   success" in rest
        finally:
            process.terminate()
            process.wait(timeout=60)
    assert not Path(found[1]).exists(), "the private database and the profile are gone"
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            httpx.get(f"{profile['url']}/api/v2/version", timeout=2, trust_env=False)
        except httpx.TransportError:
            return
        time.sleep(0.2)
    pytest.fail("the api-server is still there")
