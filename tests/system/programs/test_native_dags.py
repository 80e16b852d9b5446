"""The same native Dag with human input, in three languages."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from dev.bundles import pack_program
from dev.receivers import run_mail_server
from tests.system.conftest import Run
from tests.system.coordinator_settings import CACHE, PROGRAMS, SDKS
from tests.system.email_answers import approve_by_email
from tests.system.languages import available, tool
from tests.system.languages import run as built

from airflow_handoff._utils.sdk_path import python_sdk_path

pytestmark = pytest.mark.since("3.4")


@functools.cache
def build_rust(example: str = "sales") -> None:
    """Build the example and pack it."""
    built([tool("cargo"), "build", "--all-features", "--example", example], SDKS / "rust")
    program = SDKS / "rust" / "target" / "debug" / "examples" / example
    pack_program(program, PROGRAMS / f"{example}_rust", SDKS / "rust" / "examples" / f"{example}.rs")


@functools.cache
def build_go(example: str = "sales", parent: Path = SDKS / "go" / "examples") -> None:
    """Build the example and pack it."""
    folder, program = parent / example, CACHE / f"{example}_go"
    built([tool("go"), "build", "-o", program, folder / "main.go"], SDKS / "go", CGO_ENABLED="0")
    pack_program(program, PROGRAMS / f"{example}_go", folder / "main.go")


@functools.cache
def build_python(example: str = "sales") -> None:
    """Pack the example with the SDK's own packer."""
    pack = [sys.executable, "-m", "airflow_handoff_sdk.pack", SDKS / "python" / "examples" / f"{example}.py"]
    packed(*pack, name=f"{example}_python")


def packed(*command: Any, name: str) -> None:
    """Run a packer and move its output into the Dags folder atomically."""
    half = CACHE / f"{name}.half"
    half.unlink(missing_ok=True)
    env = {**os.environ, "PYTHONPATH": str(python_sdk_path())}
    subprocess.run([*map(str, command), "-o", str(half)], check=True, env=env, capture_output=True)
    half.replace(PROGRAMS / name)


def whole(name: str, build: Callable[[], None]) -> Any:
    """One Dag run, waiting for its answer."""
    return pytest.param(name, marks=pytest.mark.run(f"sales_{name}", conf={"limit": 2}, writes=build))


@pytest.mark.parametrize(
    "name", [whole("rust", build_rust), whole("go", build_go), whole("python", build_python)]
)
def test_native_dag_requests_approval(run: Any, name: str) -> None:
    """The Dag is parsed, asks its question and resumes with the answer."""
    asked = run.hitl()
    assert [(request["subject"], "37" in request["body"]) for request in asked] == [("Pay this total?", True)]
    assert run.answer("approve", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()
    scaled = [run.xcom("scale", map_index=index) for index in range(4)]
    assert scaled == [2, 11, 3, 21]  # as Airflow's Python combines several lists
    assert run.xcom("books.pay") == 37
    states = run.states()
    assert (states["scale", 3], states["small"], states["books.lock"]) == ("success", "skipped", "success")
    source = run.stack.get(f"dagSources/sales_{name}")["content"]
    assert "A native Dag with an approval task" in source


@pytest.mark.parametrize(
    "name", [whole("rust", build_rust), whole("go", build_go), whole("python", build_python)]
)
def test_skipped_tasks_stay_skipped_after_a_clear(run: Any, name: str) -> None:
    """This applies to the tasks after a rejected approval, and to a branch that was not taken."""
    assert run.answer("approve", "Reject").status_code == 200
    assert run.wait_run() == "success", run.describe()
    run.clear(["books.unlock", "small"], include_downstream=True)
    assert run.wait_run() == "success", run.describe()
    states = run.states()
    assert [states[task] for task in ("books.unlock", "books.pay", "small")] == ["skipped"] * 3


BATCH = """
from decimal import Decimal

from airflow_handoff_sdk import approval, dag, task

@task
def amounts(): return [Decimal("19.90"), None]

@task
def pay(amount): return repr(amount)

@dag
def batch(): pay.expand(amount=approval("approve", subject="Pay these?", value=amounts()))

batch()
"""


@functools.cache
def build_batch() -> None:
    """Pack a Dag that expands over an approved list."""
    (CACHE / "batch.py").write_text(BATCH)
    packed(sys.executable, "-m", "airflow_handoff_sdk.pack", CACHE / "batch.py", name="batch")


@pytest.mark.run("batch", writes=build_batch)
@pytest.mark.run("batch", writes=build_batch)
def test_task_expands_over_an_approved_list(runs: list[Run]) -> None:
    """A rejection skips it."""
    approved, rejected = runs
    assert approved.answer("approve", "Approve").status_code == 200
    assert rejected.answer("approve", "Reject").status_code == 200
    assert approved.wait_run() == "success", approved.describe()
    assert [approved.xcom("pay", map_index=index) for index in range(2)] == ["Decimal('19.90')", "None"]
    assert (rejected.wait_run(), rejected.states()["pay"]) == ("success", "skipped"), rejected.describe()


def build_payments() -> None:
    """Pack the examples with an approval policy."""
    for build in (build_rust, build_go, build_python):
        build("payment")


def test_two_of_three_approve_by_email(stack: Any) -> None:
    """The payment runs only after the second approval."""
    available(build_payments)
    runs = [Run(stack, f"payment_{language}", "by_email") for language in ("rust", "go", "python")]
    with run_mail_server() as (port, mails):
        extra = json.dumps({"disable_ssl": True, "disable_tls": True, "from_email": "airflow@example.org"})
        smtp = {"connection_id": "smtp_default", "conn_type": "smtp", "host": "127.0.0.1", "port": port}
        stack.client().post("/api/v2/connections", json={**smtp, "extra": extra}).raise_for_status()
        for run in runs:
            stack.wait_dag(run.dag_id)
            stack.trigger(run.dag_id, run_id=run.run_id)
        for user in ("alice", "carol"):
            for run in runs:
                run.wait_settled()
                assert (run.states()["approve"], run.states()["pay"]) == (stack.suspended_state, None), (
                    run.describe()
                )
            for mail in [mail for mail in mails[:9] if mail["To"] == f"{user}@example.org"]:
                assert "4200" in mail.get_body(("plain",)).get_content().replace(",", "")
                approve_by_email(stack, mail)
        for run in runs:
            assert run.wait_run() == "success", run.describe()
            assert run.xcom("pay") == 4200
            assert run.hitl()[0]["params_input"]["account"] == "operations"
        stack.client().delete("/api/v2/connections/smtp_default")


@pytest.mark.run("go_approval", writes=lambda: build_go("go_approval", SDKS.parent / "tests" / "languages"))
def test_approval_that_a_program_runs_is_guarded(run: Any) -> None:
    """A User cannot get past ``dag.Approval`` by marking it or the next task, or clear only its input."""
    alice, success = run.stack.client("alice"), {"new_state": "success"}
    assert [request["subject"] for request in run.hitl()] == ["Pay?"]
    clear = {"dag_run_id": run.run_id, "task_ids": ["total"], "only_failed": False, "dry_run": False}
    assert alice.post(f"/api/v2/dags/{run.dag_id}/clearTaskInstances", json=clear).status_code == 409
    assert alice.patch(f"{run.api}/taskInstances/approve", json=success).status_code == 403
    assert alice.patch(f"{run.api}/taskInstances/prepare", json=success).status_code == 200
    assert "approve is still pending" in run.wait_tasks({"pay": "failed"})["pay"]["note"]
    assert run.answer("approve", "Approve").status_code == 200
    run.wait_tasks({"approve": "success"})
    run.clear(["pay"])
    assert run.wait_run() == "success", run.describe()
