"""The same whole Dag in three languages: no Python file, a person in it, on a real Airflow."""

from __future__ import annotations

import functools
import os
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import pytest

from airflow_handoff.sdk_path import python_sdk_path
from tests.system.foreign import CACHE, PROGRAMS, SDKS
from tests.system.languages import run as built
from tests.system.languages import tool

pytestmark = pytest.mark.since("3.4")


@functools.cache
def build_rust() -> None:
    """Pack the example with the SDK's own packer."""
    built([tool("cargo"), "build", "--example", "sales", "--bin", "airflow-handoff-pack"], SDKS / "rust")
    made = SDKS / "rust" / "target" / "debug"
    source = SDKS / "rust" / "examples" / "sales.rs"
    packed(made / "airflow-handoff-pack", made / "examples" / "sales", "--source", source, name="sales_rust")


@functools.cache
def build_go() -> None:
    """Pack the example with the command of the package."""
    folder, program = SDKS / "go" / "examples" / "sales", CACHE / "sales_go"
    built([tool("go"), "build", "-o", program, "."], folder, CGO_ENABLED="0")
    metadata = program.with_suffix(".yaml")
    metadata.write_text(built([program, "--airflow-metadata"], CACHE))
    handoff = [sys.executable, "-c", "from airflow_handoff.cli import main; main()", "bundle", "pack"]
    packed(*handoff, program, "--metadata", metadata, "--source", folder / "main.go", name="sales_go")


@functools.cache
def build_python() -> None:
    """Pack the example with the SDK's own packer."""
    pack = [sys.executable, "-m", "airflow_handoff_sdk.pack", SDKS / "python" / "examples" / "sales.py"]
    packed(*pack, name="sales_python")


def packed(*command: Any, name: str) -> None:
    """Run a packer, and put what it writes into the Dags folder at once."""
    half = CACHE / f"{name}.half"
    half.unlink(missing_ok=True)
    env = {**os.environ, "PYTHONPATH": str(python_sdk_path())}
    subprocess.run([*map(str, command), "-o", str(half)], check=True, env=env, capture_output=True)
    half.replace(PROGRAMS / name)


def whole(name: str, build: Callable[[], None]) -> Any:
    """One Dag, parked where it asks."""
    return pytest.param(name, marks=pytest.mark.run(f"sales_{name}", conf={"limit": 2}, writes=build))


@pytest.mark.parametrize(
    "name", [whole("rust", build_rust), whole("go", build_go), whole("python", build_python)]
)
def test_a_dag_without_a_python_file_asks_a_person(run: Any, name: str) -> None:
    """It is parsed, runs to its question with its param, and goes on with the answer."""
    asked = run.hitl()
    assert [request["subject"] for request in asked] == ["Pay 37?"]
    assert run.answer("approve", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()
    scaled = [run.xcom("scale", map_index=index) for index in range(4)]
    assert scaled == [2, 11, 3, 21]  # as Airflow's Python combines several lists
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
