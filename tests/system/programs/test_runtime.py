"""Non-Python programs that run inside Python tasks."""

from __future__ import annotations

import os
import re
import signal
from typing import Any

import psutil
import pytest
from tests.system import go_programs, sdk_programs
from tests.system.running_programs import children, mark_failed, wait_until_gone


@pytest.mark.compat
@pytest.mark.proves("external-runtimes")
@pytest.mark.run("runtime_states", until={"question": {"awaiting_input", "deferred"}})
def test_every_way_to_end(run: Any) -> None:
    """All supported states are reported, and suspended tasks resume with their kwargs."""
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
            "total": "success",
        }
    )
    assert (run.xcom("retry"), run.xcom("reschedule")) == (2, 1)
    first_start, second_start = re.findall(r"started at ([\d.]+)", run.task_log("reschedule"))
    assert float(second_start) - float(first_start) >= 15
    assert run.xcom("defer") == ["after_the_wait", [1, 2], True]
    assert run.xcom("question") == [3, ["yes"]]
    # The program's inputs and results go through the XCom backend.
    assert (run.xcom("double"), run.xcom("total")) == (list(range(0, 120, 2)), 3540)
    for task_id, said in {
        "double": "printed by the runtime",
        "retry": "retried: the first try never works",
        "silent": "ended without reporting a result (exit code 0)",
        "broken": "violated",
        "misspelt": "did you mean 'fixture'?",
    }.items():
        assert said in run.task_log(task_id), task_id


@pytest.mark.run("runtime_linger", until={"marked": "running", "killed": "running"})
def test_nothing_of_a_program_outlives_its_task(run: Any) -> None:
    """Marked failed, past its execution_timeout, or its Python process killed: the tree is gone."""
    marked, killed, late = (children(run, task_id) for task_id in ("marked", "killed", "late"))
    mark_failed(run, "marked")
    host = run.task_instance("killed")["pid"]
    assert host in [process.pid for process in psutil.Process(killed[0]).parents()]
    os.kill(host, signal.SIGKILL)
    wait_until_gone(run, [*marked, *killed, *late])
    assert run.wait_run() == "failed"
    assert "AirflowTaskTimeout" in run.task_log("late")


@pytest.mark.run("runtime_values")
@pytest.mark.journey
def test_values_of_a_program_are_values_of_a_task(run: Any) -> None:
    """Covers ``multiple_outputs``, mapped arguments, expanding over a result, and asset events.

    Passwords and sensitive Variables are masked in the program's log.
    """
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("pair") == {"first": 1, "second": "two"}
    assert [run.xcom("pair", key) for key in ("first", "second")] == [1, "two"]
    assert [run.xcom("scale", map_index=n) for n in (0, 1)] == [20, 3]
    assert "scaling 2 by 10" in run.task_log("scale", map_index=0)
    assert run.xcom("together") == [1, "two", [3, 20]]
    assert [run.xcom("plus_one", map_index=n) for n in (0, 1)] == [6, 7]
    (event,) = run.stack.get("assets/events", source_dag_id=run.dag_id)["asset_events"]
    assert (event["uri"], event["extra"]["rows"]) == ("x-report://runtime/values", 3)
    log = run.task_log("emit")
    assert "the password is ***" in log
    assert "the key is ***" in log
    assert "correct-horse-battery" not in log
    assert "staple-of-the-key" not in log


def build_sdks() -> None:
    """Build the compiled programs."""
    sdk_programs.build_rust()
    go_programs.build()


@pytest.mark.run("runtime_arguments", build=build_sdks)
def test_arguments_reach_the_parameters(run: Any) -> None:
    """An XCom, a literal and a default, in each SDK: hosted by a task, and from Airflow 3.4 on for a stub."""
    assert run.wait_run() == "success", run.describe()
    newer = run.stack.version >= "3.4"
    for language in ("python", "rust", "go"):
        assert run.xcom(f"{language}_hosted") == ["eu", 3, 0.25]
        assert not newer or run.xcom(language) == ["eu", 3, 0.25]
    assert not newer or run.xcom("go_defaults") == ["us", 7, 0.5]


def noted(language: str) -> Any:
    """The run of one language's program."""
    return pytest.param(language, marks=pytest.mark.run(f"runtime_note_{language}", build=build_sdks))


@pytest.mark.since("3.4")
@pytest.mark.parametrize("language", [noted("python"), noted("rust"), noted("go")])
def test_a_program_writes_the_note_of_its_run(run: Any, language: str) -> None:
    """The Airflow UI shows the note."""
    assert run.wait_run() == "success", run.describe()
    assert run.stack.client().get(run.api).json()["note"] == f"approved by {language}"
