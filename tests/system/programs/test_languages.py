"""The same tasks give the same results in each language, as stubs or inside a Python task."""

from __future__ import annotations

from typing import Any

import pytest
from tests.system.languages import build_java, build_node, build_published_go, build_published_java

STUBS = pytest.mark.since("3.3")


def program(name: str, *marks: Any, build: Any = None) -> Any:
    """One Dag of ``dags/languages_tasks.py``, and what makes its program."""
    return pytest.param(name, marks=(pytest.mark.run(f"language_{name}", build=build), *marks))


@pytest.mark.parametrize(
    "name",
    [
        program("python", STUBS),
        program("node", pytest.mark.since("3.4"), build=build_node),
        program("java", STUBS, build=build_java),
        program("java_published", STUBS, pytest.mark.full, build=build_published_java),
        program("go_published", STUBS, pytest.mark.full, build=build_published_go),
        program("python_hosted"),
        program("node_hosted", pytest.mark.full, build=build_node),
    ],
)
def test_a_program_reads_returns_logs_and_is_tried_again(run: Any, name: str) -> None:
    """XComs go both ways, its log is the task's, and the second try succeeds."""
    assert run.wait_run() == "success", run.describe()
    assert {name: run.xcom(name) for name in run.states()} == {
        "numbers": [1, 2, 3],
        "double": [2, 4, 6],
        "total": 12,
        "flaky": 2,
    }
    assert f"doubling in {name.partition('_')[0]}" in run.task_log("double")
    assert run.task_instance("flaky")["try_number"] == 2


@pytest.mark.since("3.4")
@pytest.mark.parametrize("name", [program(f"java_{form}", build=build_java) for form in ("stub", "runtime")])
def test_java_gets_what_a_python_task_gets(run: Any, name: str) -> None:
    """It takes arguments, a task expands over its result, and a retry keeps its state but not its XComs."""
    assert run.wait_run() == "success", run.describe()
    assert [run.xcom("negate", map_index=index) for index in (0, 1)] == [-10, -20]
    assert run.xcom("resume") == [7, None]
    assert "the first try stops halfway" in run.task_log("resume", try_number=1)
