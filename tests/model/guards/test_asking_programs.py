"""A program that has asked a user can be marked as successful only like an approval."""

from __future__ import annotations

import sys
from datetime import timedelta

import pytest
from airflow.sdk import task
from dev.payments import Payments, pay

PROGRAM = """
from airflow_handoff_sdk import ask_human, task

@task({dag_id!r}, "program")
def program(ctx):
    {statement}
"""


def start_program(airflow, path, statement, **arguments):
    def build():
        @task.runtime(
            runtime="airflow_handoff.coordinators.PythonCoordinator",
            runtime_kwargs={"module": str(path), "python_executable": sys.executable},
            **arguments,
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


PAYMENT = 'return ask_human("Pay?", ["Yes", "No"], defaults=["Yes"], timeout=3600).choice'
CRASH_ONCE = f"""choice = {PAYMENT.removeprefix("return ")}
    assert ctx.try_number > 1
    return choice"""


@pytest.mark.compat
@pytest.mark.parametrize(("option", "paid"), [("No", []), ("Yes", ["Yes"])])
def test_the_default_of_a_retry_does_not_overrule_a_user(airflow, tmp_path, option, paid):
    run = start_program(airflow, tmp_path / "program.py", CRASH_ONCE, retries=1, retry_delay=0)
    run.answer("program", option)
    assert run.state("program") == "pending"
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.state("program"), run.paid) == ("success" if paid else "failed", paid)


def test_no_protection_depends_on_the_name_of_the_resume_method(airflow, tmp_path, monkeypatch):
    """Airflow's own SDKs resume in execute_complete."""
    renaming = """
from airflow_handoff_sdk import execution, human, replay
execution.ASK_METHOD = human.ASK_METHOD = replay.ASK_METHOD = "execute_complete"
"""
    monkeypatch.setitem(globals(), "PROGRAM", renaming + PROGRAM)
    run = start_program(airflow, tmp_path / "program.py", CRASH_ONCE, retries=1, retry_delay=0)
    run.answer("program", "No")
    assert airflow.task_instance(run.dag_id, "program").next_method == "execute_complete"
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.state("program"), run.paid) == ("failed", [])


def test_an_answer_to_an_earlier_question_does_not_stop_a_default(airflow, tmp_path):
    """Bob repeats what Ada had answered before the crash."""
    statement = f'ask_human("Urgent?", ["Yes", "No"])\n    assert ctx.try_number > 1\n    {PAYMENT}'
    run = start_program(airflow, tmp_path / "program.py", statement, retries=1, retry_delay=0)
    run.answer("program", "No")
    run.answer("program", "No", user="bob")
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert run.paid == ["Yes"]


@pytest.mark.parametrize(("values", "paid"), [({"fee": "2.50"}, "2.50"), ({}, "1.50")])
def test_a_program_gets_a_valid_or_the_initial_decimal(airflow, tmp_path, values, paid):
    field = '{"value": __import__("decimal").Decimal("1.50"), "schema": {"minimum": 0}}'
    statement = f'return str(ask_human("Fee?", ["OK"], params={{"fee": {field}}}).params_input["fee"])'
    run = start_program(airflow, tmp_path / "program.py", statement)
    for text in ("-1", "abc"):
        run.answer("program", "OK", fee=text, status=400)
    run.answer("program", "OK", **values)
    assert run.paid == [paid]
