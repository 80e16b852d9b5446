"""The Python SDK's native Dag example, run locally."""

from __future__ import annotations

from pathlib import Path

import pytest

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff.testing.human import Human

EXAMPLE = Path(__file__).resolve().parents[2] / "sdks" / "python" / "examples" / "sales.py"

CLUSTER = """
from airflow_handoff_sdk import dag, task

@dag()
def cluster():
    @task
    def start(): ...
    @task
    def work(): raise ValueError("broken on purpose")
    @task
    def stop(): ...
    started = start()
    started >> work() >> stop().as_teardown(setups=started)

cluster()
"""
INVOICE = """
from datetime import date
from decimal import Decimal

from airflow_handoff_sdk import approval, dag, task

DRAFT = {"amount": Decimal("19.99"), "due": date(2027, 1, 15), "note": None}

@dag
def invoice():
    @task
    def draft(): return DRAFT
    @task
    def pay(approved): assert approved == DRAFT, approved
    pay(approval("approve", subject="Pay this invoice?", value=draft()))

invoice()
"""
LIMITS = """
from airflow_handoff_sdk import Param, approval, dag, task

@dag(start_date="2099-01-01", params={"limits": {"eu": 1.5}, "count": Param(1, type="integer")})
def limits():
    @task
    def check(ctx): assert ctx.params["limits"] == {"eu": 1.5}, ctx.params
    approval("approve", subject="Raise the limit of {{ params.limits.eu }}?") >> check()

limits()
"""
PAYMENTS = """
from datetime import date
from decimal import Decimal

from airflow_handoff_sdk import approval, dag, task

ROWS = [{"amount": Decimal("12345678901234567.80"), "due": date(2027, 1, 15)}, {"amount": None}]

@dag
def payments():
    @task
    def rows(): return ROWS
    @task
    def check(ctx, row, text): assert (repr(row), text) == (repr(ROWS[ctx.map_index]), "{{ text }}")
    found = rows()
    for items in (found, approval("approve", subject="Pay?", value=found)):
        check.expand(row=items, text=["{{ text }}"])

payments()
"""


@pytest.mark.parametrize(("choice", "paid"), [("Approve", "success"), ("Reject", "skipped")])
def test_answer_selects_the_branch(human: Human, choice: str, paid: str) -> None:
    """Results, items and params reach the functions, and other branches are skipped."""
    human.will("approve", choice)
    run = human.run(EXAMPLE, {"limit": 2})
    assert run.state == "success"
    assert [(request.subject, "37" in request.body) for request in run.asked] == [("Pay this total?", True)]
    assert (run.states["books.pay"], run.states["books.lock"], run.states["small"]) == (paid, paid, "skipped")
    assert run.states["scale", 3] == "success"


def test_a_teardown_cleans_up_after_a_failure(human: Human, tmp_path: Path) -> None:
    """The run still fails."""
    program = tmp_path / "cluster.py"
    program.write_text(CLUSTER)
    run = human.run(program)
    assert (run.state, run.states) == ("failed", {"start": "success", "work": "failed", "stop": "success"})


def test_program_without_dags_is_reported(human: Human, tmp_path: Path) -> None:
    """It is not parsed as an ordinary Dag file."""
    program = tmp_path / "tasks.py"
    program.write_text('from airflow_handoff_sdk import task\n\n@task("sales", "load")\ndef load(): ...\n')
    with pytest.raises(DagFileUnreadable, match="defines no Dag"):
        human.run(program)


@pytest.mark.parametrize(("choice", "state"), [("Approve", "success"), ("Reject", "skipped")])
def test_approval_releases_its_value(human: Human, tmp_path: Path, choice: str, state: str) -> None:
    """The decimal, the date and the null are shown, and reach the downstream task with their types."""
    program = tmp_path / "invoice.py"
    program.write_text(INVOICE)
    human.will("approve", choice)
    run = human.run(program)
    assert "19.99" in run.asked[0].body
    assert (run.state, run.states["pay"]) == ("success", state)


def test_params_are_those_of_a_deployed_dag(human: Human, tmp_path: Path) -> None:
    """A default can be a dictionary, and the schema applies. The start date does not prevent the run."""
    program = tmp_path / "limits.py"
    program.write_text(LIMITS)
    human.will("approve", "Approve")
    run = human.run(program)
    assert (run.asked[0].subject, run.states["check"]) == ("Raise the limit of 1.5?", "success")
    with pytest.raises(Exception, match="count"):
        human.run(program, {"count": "many"})


def test_mapping_over_typed_results_and_literals(human: Human, tmp_path: Path) -> None:
    """Decimals keep their digits on the way through an approval, and literal items are not templates."""
    program = tmp_path / "payments.py"
    program.write_text(PAYMENTS)
    human.will("approve", "Approve")
    run = human.run(program)
    assert run.states == {
        "rows": "success",
        "approve": "success",
        **{(task_id, index): "success" for task_id in ("check", "check__1") for index in (0, 1)},
    }


def test_invalid_dag_does_not_hide_the_others(human: Human, tmp_path: Path) -> None:
    """As in Airflow, only the invalid Dag has an error."""
    program = tmp_path / "both.py"
    program.write_text(CLUSTER + INVOICE.replace("@dag", '@dag(schedule="6 30 * * *")'))
    assert human.run(program, dag_id="cluster").states["stop"] == "success"
    with pytest.raises(DagFileUnreadable, match="invoice"):
        human.run(program, dag_id="invoice")
