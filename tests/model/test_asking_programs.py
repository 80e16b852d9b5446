"""A program that has asked a user can be marked as successful only like an approval."""

from __future__ import annotations

import sys

import pytest
from airflow.sdk import task
from dev.payments import Payments, pay

PROGRAM = """
from airflow_handoff_sdk import ask_human, task

@task({dag_id!r}, "program")
def program():
    {statement}
"""


def start_program(airflow, path, statement):
    def build():
        @task.runtime(
            runtime="airflow_handoff.coordinators.PythonCoordinator",
            runtime_kwargs={"module": str(path), "python_executable": sys.executable},
        )
        def program(): ...

        result = program()
        path.write_text(PROGRAM.format(dag_id=result.operator.dag_id, statement=statement))
        pay(result)

    return Payments(airflow, build)


def mark_program(run, user, state):
    path = f"/api/v2/dags/{run.dag_id}/dagRuns/R/taskInstances/program"
    return run.call(user, "PATCH", path, new_state=state).status_code


@pytest.mark.compat
def test_only_an_op_marks_a_program_that_has_asked(airflow, tmp_path):
    run = start_program(airflow, tmp_path / "program.py", 'ask_human("Pay?", options=["Yes", "No"])')
    assert (
        run.call("bob", "PATCH", f"/api/v2/dags/{run.dag_id}/dagRuns/R", state="success").status_code == 403
    )
    assert [mark_program(run, "bob", state) for state in ("success", "failed", "success")] == [403, 200, 403]
    assert run.paid == []
    assert mark_program(run, "admin", "success") == 200


def test_a_user_marks_a_program_that_has_not_asked(airflow, tmp_path):
    run = start_program(airflow, tmp_path / "program.py", "raise ValueError")
    assert mark_program(run, "bob", "success") == 200
