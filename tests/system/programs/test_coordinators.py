"""Non-Python tasks on a running Airflow, through Handoff's coordinators."""

from __future__ import annotations

import json
import subprocess
from typing import Any

import pytest
from tests.system.running_programs import children, mark_failed, wait_until_gone

pytestmark = pytest.mark.since("3.3")


@pytest.mark.proves("coordinators")
@pytest.mark.run("coordinators_states", until={"question": "awaiting_input"})
def test_every_way_to_end(run: Any) -> None:
    """All eight states are reported, and suspended tasks resume with their kwargs."""
    assert run.answer("question", "yes").status_code == 200
    run.wait_tasks(
        {
            "succeed": "success",
            "fail": "failed",
            "skip": "skipped",
            "remove": "failed",
            "retry": "success",
            "reschedule": "success",
            "defer": "success",
            "question": "success",
            "silent": "failed",
            "broken": "failed",
            "misspelt": "failed",
            "nowhere": "failed",
            "unmade": "failed",
            "late": "failed",
            "limited": "failed",
        }
    )
    assert (run.xcom("retry"), run.xcom("reschedule")) == (2, 1)
    assert run.xcom("defer") == ["after_the_wait", [1, 2], True]
    assert run.xcom("question") == [3, ["yes"]]
    for task_id, said in {
        "silent": "ended without reporting a result (exit code 0)",
        "broken": "violated",
        "misspelt": "did you mean 'execution_timeout'?",
        "late": "execution_timeout of 6 s",
        "limited": "execution_timeout of 6 s",
    }.items():
        assert said in run.task_log(task_id), task_id
    assert "only: outlets" in run.task_log("silent")
    for task_id in ("late", "limited"):
        wait_until_gone(run, children(run, task_id))


@pytest.mark.run("coordinators_linger", until={"linger": "running"})
def test_clearing_and_marking_failed_end_the_tree(run: Any) -> None:
    """Clearing a task or marking it failed kills its process tree."""
    first = children(run)
    run.clear(["linger"])
    wait_until_gone(run, first)
    second = children(run, try_number=2)
    assert not set(first) & set(second)
    mark_failed(run, "linger")
    wait_until_gone(run, second)
    assert run.wait_run() == "failed"


@pytest.mark.since("3.4")
@pytest.mark.run("coordinators_mapped")
def test_mapped_stub_fails_instead_of_losing_arguments(run: Any) -> None:
    """Only the stub with mapped arguments fails, and its log points to @task.runtime."""
    assert run.wait_run() == "failed"
    client = run.stack.client()
    instances = client.get(f"{run.api}/taskInstances").json()["task_instances"]
    assert {ti["task_id"]: ti["state"] for ti in instances} == {"succeed": "failed", "skip": "skipped"}
    assert "@task.runtime" in client.get(f"{run.api}/taskInstances/succeed/logs/1?map_index=0").text


def test_the_doctor_of_a_deployment(stack: Any) -> None:
    """It reads the real configuration, and the queues of the Dags from the database; no task body runs."""
    stack.wait_dag("coordinators_states")
    doctor = [str(stack.venv / "bin" / "handoff"), "doctor", "--json"]
    done = subprocess.run(
        doctor, env=stack.env, cwd=stack.home, capture_output=True, text=True, timeout=300, check=False
    )
    assert done.returncode == 1, done.stderr
    found = {(one["check"], one["subject"]): one for one in json.loads(done.stdout)["findings"]}
    # One for each fault of `tests/system/coordinator_settings.py` and of the Dags.
    typo = found["misspelt-queue", "queue 'fixtur'"]
    assert "(coordinators_states.nowhere); did you mean 'fixture'?" in typo["said"]
    keyword = found["misspelt-keyword", "[sdk] coordinators 'misspelt-keyword'"]
    assert "did you mean 'execution_timeout'" in keyword["said"]
    assert "JavaCordinator" in found["misspelt-class", "[handoff] runtimes 'misspelt-class'"]["said"]
    assert "outlets" in found["unheeded", "coordinators_states.silent"]["said"]
    # Passing checks: a mapped queue, and a program that started and connected.
    assert found["queue", "queue 'fixture'"]["level"] == "ok"
    assert found["connects", "python"]["level"] == "ok"
    assert "doubling" not in done.stdout + done.stderr
