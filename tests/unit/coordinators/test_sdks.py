"""Test the SDKs under Airflow's supervisor, with a fake API server."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.tools import require_tools

from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")

SDKS = Path(__file__).resolve().parents[3] / "sdks"


@pytest.fixture(scope="module")
def rust_program() -> Path:
    """The example of the Rust SDK; no cargo is a failure in CI and a skip elsewhere."""
    require_tools("cargo")
    cargo = shutil.which("cargo")
    subprocess.run([cargo, "build", "--quiet", "--example", "tasks"], cwd=SDKS / "rust", check=True)
    target = Path(os.environ.get("CARGO_TARGET_DIR", SDKS / "rust" / "target"))
    return target / "debug" / "examples" / "tasks"


@pytest.fixture(params=["python", pytest.param("rust", marks=pytest.mark.slow)])
def language(request: pytest.FixtureRequest) -> str:
    """Each of our own SDKs."""
    return str(request.param)


def program_of(path: Path) -> Any:
    """A coordinator that runs one program, whatever the Dag."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    class OneProgram(SubprocessCoordinator):
        """Runs it."""

        def launch(self, what: Any, **kwargs: Any) -> Launch:
            """Return the command."""
            return Launch(command=[str(path)], schema_version="2026-06-16")

    return OneProgram()


@pytest.fixture
def task(request: pytest.FixtureRequest, language: str, stage: Any) -> Any:
    """Runs a task of an SDK's example program by its id."""
    if language == "rust":
        return lambda task_id: stage.run(
            program_of(request.getfixturevalue("rust_program")), dag_id="dag", task_id=task_id
        )
    from airflow_handoff.coordinators import PythonCoordinator

    module = str(SDKS / "python" / "tests" / "programs" / "tasks.py")
    coordinator = PythonCoordinator(module=module, python_executable=sys.executable)
    return lambda task_id: stage.run(coordinator, dag_id="dag", task_id=task_id)


@pytest.fixture
def bind(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Adds arguments to the startup details, as the schema after 2026-06-16 has them."""
    from airflow_handoff._supervisor.task import TaskSupervisor

    begin = TaskSupervisor.start_task

    def with_arguments(values: dict[str, Any]) -> None:
        bindings = [{"name": name, "kind": "literal", "value": value} for name, value in values.items()]

        def begin_with_them(self: TaskSupervisor, **details: Any) -> dict[str, Any]:
            body = begin(self, **details)
            return {**body, "ti_context": {**body["ti_context"], "arg_bindings": bindings}}

        monkeypatch.setattr(TaskSupervisor, "start_task", begin_with_them)

    return with_arguments


def ending(stage: Any) -> dict[str, Any]:
    """Return the last state update sent to the API server."""
    found: list[dict[str, Any]] = stage.api.bodies("/state")
    return found[-1]


def test_arguments_reach_the_parameters(stage: Any, task: Any, language: str, bind: Any) -> None:
    """Arguments are bound by normalized name and converted to the parameter types."""
    values = {"FROM_DATE": "2026-11-30T10:00:00Z", "names": ["a"]}
    bind({**values, "limits": {"low": 1}} if language == "python" else values)
    result = task("typed")
    assert result.state == "success", result.text
    expected = {
        "python": ["datetime", 1, ["a"], 0.5, "typed"],
        "rust": ["2026-11-30T10:00:00Z", ["a"], None],
    }
    assert stage.api.xcoms["return_value"] == expected[language]


def test_unexpected_argument_fails_the_task(stage: Any, task: Any, bind: Any) -> None:
    """An argument that the function does not take is in the task log by name."""
    bind({"stranger": 5})
    result = task("typed")
    assert result.state == "failed"
    assert "stranger" in result.text


def test_concurrent_requests(stage: Any, task: Any) -> None:
    """Eight threads share the channel to the real supervisor."""
    stage.api.variables.update({f"v{n}": f"value of v{n}" for n in range(8)})
    result = task("many_threads")
    assert result.state == "success", result.text
    assert stage.api.xcoms["return_value"] is True


def test_api_errors_are_raised_in_the_task(stage: Any, task: Any, language: str) -> None:
    """Both error formats reach the function, which can continue."""
    stage.api.refuse["/dag-runs/x/y"] = (404, {"reason": "not_found"})
    result = task("raises_in_the_task" if language == "python" else "many_threads")
    assert result.state == "success", result.text
    expected = {"python": ["VARIABLE_NOT_FOUND", 404], "rust": False}
    assert stage.api.xcoms["return_value"] == expected[language]


@pytest.mark.parametrize(("should_retry", "state"), [(True, "up_for_retry"), (False, "failed")])
def test_unhandled_error_is_reported(stage: Any, task: Any, should_retry: bool, state: str) -> None:
    """The reason is sent before the channel closes, and the exit code is 0."""
    stage.api.should_retry = should_retry
    result = task("breaks")
    assert (result.state, result.exit_code) == (state, 0)
    if should_retry:
        assert "retry_reason" in ending(stage)


def test_retry_delay_and_reason(stage: Any, task: Any) -> None:
    """Delay and reason of a retry reach the API server."""
    stage.api.should_retry = True
    assert task("retries").state == "up_for_retry"
    reported = ending(stage)
    assert (reported["retry_delay_seconds"], reported["retry_reason"]) == (90.0, "busy")


@pytest.mark.parametrize(("word", "state"), [("later", "up_for_retry"), ("never", "failed")])
def test_retry_policy(stage: Any, task: Any, bind: Any, word: str, state: str) -> None:
    """The policy's decision is sent to Airflow."""
    stage.api.should_retry = True
    bind({"word": word})
    result = task("with_policy")
    assert result.state == state, result.text
    if state == "up_for_retry":
        reported = ending(stage)
        assert (reported["retry_delay_seconds"], reported["retry_reason"]) == (5.0, "policy says later")


def test_log_levels_reach_the_program(task: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The level and the namespace levels of Airflow's configuration decide what is sent."""
    monkeypatch.setenv("AIRFLOW__LOGGING__LOGGING_LEVEL", "INFO")
    monkeypatch.setenv("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "noisy=ERROR quiet=DEBUG")
    lines = task("logs").lines()
    assert {"kept", "shown", "worst", "printed"} <= set(lines)
    assert not {"dropped", "below"} & set(lines)


def test_suspension_ends_the_process(stage: Any, task: Any) -> None:
    """A reschedule exits immediately, even with a running thread."""
    result = task("reschedules")
    assert (result.state, result.exit_code) == ("up_for_reschedule", 0)
    assert "still running" not in result.text
