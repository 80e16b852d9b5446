"""Errors in the definition of a native Dag, in Python and Go. ``dag.rs`` has the same test for Rust."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import write_go_module
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow")

#: The Python code, the Go code, and a part of the error message.
BOTH = [
    ("one >> two >> one", "one.After(two.After(one))", "tasks: one, two"),
    (
        "task(task_id='a b')(one)()",
        'dag.Task("a b", nothing)',
        'ID "a b"',
    ),
    (
        "task(trigger_rule='all_succes')",
        'one.TriggerRule("all_succes")',
        'trigger_rule "all_succes"',
    ),
    (
        "dag(schedule='@dayly')(print)()",
        'dag.Schedule("@dayly")',
        'schedule "@dayly"',
    ),
    ("take.expand(rows=5)", 'two.Expand("rows", 5)', "rows: expected a list"),
    ("with TaskGroup('one'): pass", 'dag.Group("one")', "same ID one"),
    ("again()", 'tasks.Dag(handoff.NewDag("sales"))', "Dag ID sales"),
    (
        "external >> one",
        'one.After(handoff.NewDag("other").Task("far", nothing))',
        "far belongs",
    ),
]
PYTHON = [
    ("take()", "take: missing a required argument: 'rows'"),
    ("free(rows=one); free.expand(rows=one)", "None"),
    ("take(function)", "function is not a task"),
    ("task(retrys=3)", "mean retries"),
    ("task(retries='three')", "retries: expected an integer"),
    (
        "dag(start_date='2026-13-01')(print)()",
        "start_date: expected a date",
    ),
    ("dag(params={'limit': {1}})(function.function)()", "limit is a set"),
]
PROGRAM = """
import json, sys
from airflow_handoff_sdk import TaskGroup, dag, task
from airflow_handoff_sdk.tasks import DAGS

found = []

@task
def function(): ...
@task
def take(rows): ...
@task
def free(**rows): ...
@dag()
def other():
    global external
    external = function.override(task_id="far")()
other()

for line in json.load(sys.stdin):
    DAGS.clear()
    @dag(dag_id="sales")
    def again():
        ...
    def sales():
        one, two = function.override(task_id="one")(), function.override(task_id="two")()
        exec(line)
    try:
        dag(sales)()
        found.append(None)
    except Exception as error:
        found.append(str(error))
print(json.dumps(found))
"""
GO = """package main

import (
	"os"

	handoff "airflowhandoff"
)

func main() {
	nothing := func(*handoff.Context) (any, error) { return nil, nil }
	dag, tasks := handoff.NewDag("sales"), handoff.New()
	one, two := dag.Task("one", nothing), dag.Task("two", nothing)
	LINES
	os.Exit(tasks.Dag(dag).Run())
}
"""


def test_python() -> None:
    """Each error is raised by the statement that causes it."""
    cases = [*((python, expected) for python, _, expected in BOTH), *PYTHON]
    env = {"PYTHONPATH": str(python_sdk_path())}
    lines = json.dumps([line for line, _ in cases])
    process = subprocess.run(
        [sys.executable, "-c", PROGRAM], input=lines, env=env, check=True, capture_output=True, text=True
    )
    for (line, expected), message in zip(cases, json.loads(process.stdout), strict=True):
        assert expected in str(message), line


@pytest.mark.slow
def test_go(tmp_path: Path) -> None:
    """All errors are reported together."""
    require_tools("go")
    go = shutil.which("go")
    sdk = Path(__file__).resolve().parents[3] / "sdks" / "go"
    (tmp_path / "main.go").write_text(GO.replace("LINES", "\n\t".join(line for _, line, _ in BOTH)))
    write_go_module(tmp_path, "sales", sdk)
    process = subprocess.run(
        [go, "run", ".", "--airflow-dags"], cwd=tmp_path, capture_output=True, check=False
    )
    [problems] = json.loads(process.stdout)["import_errors"].values()
    for _, line, expected in BOTH:
        assert expected in problems, line
