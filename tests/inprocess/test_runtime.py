"""Non-Python programs in Dag tests, with scripted answers."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import pytest
from airflow.sdk import dag, task

from airflow_handoff._supervisor.config import read_newest_schema_version
from airflow_handoff.coordinators.arguments import SCHEMA_WITH_ARGUMENTS
from airflow_handoff.operators.runtime import ExternalRuntimeOperator
from airflow_handoff.testing.human import Human

PROGRAM = """
from decimal import Decimal

from airflow_handoff_sdk import Skip, ask_human, task


@task("flow", "price")
def price(rows, limit):
    asked = ask_human(f"{len(rows)} rows, at most?", ["fine", "stop"], params={"limit": limit})
    if asked.chosen_options == ["stop"]:
        raise Skip("somebody said so")
    return [row for row in rows if row <= asked.params_input["limit"]]


@task("flow", "double")
def double(number, times):
    return number * times


@task("flow", "fees")
def fees():
    return [Decimal("19.90"), None]
"""


def flow(folder: Path) -> Any:
    """A Dag whose middle task is a program."""
    program = folder / "pricing.py"
    program.write_text(PROGRAM)

    @dag(schedule=None, dag_id="flow")
    def made():
        @task
        def rows():
            return [3, 1, 2]

        @task
        def total(values: list):
            return sum(values)

        priced = ExternalRuntimeOperator(
            task_id="price",
            runtime="airflow_handoff.coordinators.PythonCoordinator",
            runtime_kwargs={"module": str(program), "python_executable": sys.executable},
            arguments={"rows": rows(), "limit": 2},
        )
        total(priced.output)

    return made()


def test_program_asks_and_resumes(human: Human, tmp_path: Path) -> None:
    """Arguments, the question, the answer and the result are passed between languages."""
    human.will("price", "fine", by="ada")
    run = human.run(flow(tmp_path))
    assert run.states == {"rows": "success", "price": "success", "total": "success"}
    assert run.asked[0].subject == "3 rows, at most?"
    assert (run.xcom("price"), run.xcom("total")) == ([1, 2], 3)


def test_a_program_that_skips(human: Human, tmp_path: Path) -> None:
    """The task gets the reported state."""
    human.will("price", "stop")
    run = human.run(flow(tmp_path))
    assert run.states == {"rows": "success", "price": "skipped", "total": "skipped"}


def test_the_decorator_runs_a_program(human: Human, tmp_path: Path) -> None:
    """Its parameters are the program's arguments, by their names; an earlier task's value is one of them."""
    program = tmp_path / "pricing.py"
    program.write_text(PROGRAM)
    where = {"module": str(program), "python_executable": sys.executable}

    @dag(schedule=None, dag_id="flow")
    def made():
        @task
        def rows():
            return [3, 1, 2]

        @task.runtime("airflow_handoff.coordinators.PythonCoordinator", runtime_kwargs=where)
        def price(rows, limit=1): ...

        price(rows())

    human.will("price", "fine")
    run = human.run(made())
    assert run.states == {"rows": "success", "price": "success"}
    assert run.xcom("price") == [1]


def test_python_task_expands_over_decimals(human: Human, tmp_path: Path) -> None:
    """They keep their digits."""
    program = tmp_path / "pricing.py"
    program.write_text(PROGRAM)
    where, received = {"module": str(program), "python_executable": sys.executable}, []

    @dag(schedule=None, dag_id="flow")
    def made():
        @task.runtime("airflow_handoff.coordinators.PythonCoordinator", runtime_kwargs=where)
        def fees(): ...

        @task
        def book(fee):
            received.append(repr(fee))

        book.expand(fee=fees())

    assert human.run(made()).state == "success"
    assert sorted(received) == ["Decimal('19.90')", "None"]


@pytest.mark.skipif(
    read_newest_schema_version() < SCHEMA_WITH_ARGUMENTS,
    reason="before 3.4 Airflow hands programs no arguments",
)
def test_stub_tasks_run_locally(human: Human, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The program runs as on a worker, and an unmapped queue is reported."""
    program = tmp_path / "pricing.py"
    program.write_text(PROGRAM)
    where = {"module": str(program), "python_executable": sys.executable}
    spec = {"classpath": "airflow_handoff.coordinators.PythonCoordinator", "kwargs": where}
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps({"python": spec}))
    monkeypatch.setenv("AIRFLOW__SDK__QUEUE_TO_COORDINATOR", json.dumps({"prices": "python"}))

    @dag(schedule=None, dag_id="flow")
    def made():
        @task
        def rows():
            return [3, 1, 2]

        @task.stub(queue="prices")
        def price(rows, limit): ...

        @task.stub(queue="prices")
        def double(number, times): ...

        @task.stub(queue="price")
        def other(): ...

        price(rows(), 2) >> other()
        double.partial(times=2).expand(number=rows())

    human.will("price", "fine")
    run = human.run(made())
    assert [name for name, state in run.states.items() if state != "success"] == ["other"]
    assert run.xcom("price") == [1, 2]
    assert [run.xcom("double", map_index=index) for index in range(3)] == [6, 2, 4]
    assert "did you mean 'prices'?" in str(run.errors["other"])
