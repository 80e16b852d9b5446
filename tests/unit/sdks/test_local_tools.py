"""``handoff run`` and ``handoff test`` accept the Dags that work in production."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.conformance import run_cli
from airflow_handoff.exceptions import ConformanceError
from airflow_handoff.testing.native import load_native_dags

STUB = """
from airflow_handoff_sdk import task

@task("finance.daily", "books.pay")
def pay(ctx):
    return ctx.xcom.pull("books.total")
"""
NATIVE = """
from airflow_handoff_sdk import dag, task

print("loading the configuration")

@dag
def sales():
    @task
    def load(): ...
    load()

sales()
"""


def test_run_accepts_dots_in_all_ids(tmp_path: Path) -> None:
    """Both the task and its upstream task are in a group."""
    (tmp_path / "tasks.py").write_text(STUB)
    options = ["--json", "--task", "finance.daily.books.pay", "--xcom", "books.total=4217"]
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", str(tmp_path / "tasks.py")]
    result = CliRunner().invoke(
        run_cli.run, [*options, f"--env=PYTHONPATH={python_sdk_path()}", "--", *command]
    )
    assert result.exit_code == 0, result.output
    assert json.loads(result.output)["holdings"]["xcoms"] == {"return_value": 4217}


def test_native_dag_may_print(tmp_path: Path) -> None:
    """The output is not mistaken for the Dag's description."""
    (tmp_path / "sales.py").write_text(NATIVE)
    assert load_native_dags(tmp_path / "sales.py")["sales"].task_ids == ["load"]


@pytest.mark.parametrize("language", ["java", "typescript"])
def test_init_points_to_an_existing_guide(tmp_path: Path, language: str) -> None:
    """These languages use Airflow's SDKs."""
    with pytest.raises(ConformanceError) as raised:
        write_starter(language, tmp_path / "numbers")
    assert (Path(__file__).parents[3] / str(raised.value).split()[-1].rstrip(".")).is_file()


@pytest.mark.parametrize("file", ["numbers.py", "numbers"])
def test_program_does_not_hide_the_standard_library(tmp_path: Path, file: str) -> None:
    """``fractions`` needs the module ``numbers``, which is also the name of the starter project."""
    source = tmp_path / ("main.py" if file == "numbers" else file)
    source.write_text(
        STUB.replace('ctx.xcom.pull("books.total")', 'str(__import__("fractions").Fraction(2, 4))')
    )
    if file == "numbers":
        pack = [sys.executable, "-m", "airflow_handoff_sdk.pack", source, "-o", tmp_path / file]
        subprocess.run(pack, env={**os.environ, "PYTHONPATH": str(python_sdk_path())}, check=True)
    options = ["--json", "--task", "finance.daily.books.pay", f"--env=PYTHONPATH={python_sdk_path()}"]
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", str(tmp_path / file)]
    result = CliRunner().invoke(run_cli.run, [*options, "--", *command])
    assert json.loads(result.output)["holdings"]["xcoms"] == {"return_value": "1/2"}
