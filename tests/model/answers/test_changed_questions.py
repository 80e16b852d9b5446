"""A question that has changed after its answer is asked again, and every record says what has counted."""

from __future__ import annotations

from datetime import timedelta
from decimal import Decimal

import pytest
from airflow.sdk import DAG, task
from tests.model.run import Run
from tests.model.scenarios import APPROVAL

from airflow_handoff.decorators import ask, once


@pytest.mark.compat
def test_the_new_amount_needs_its_own_answer(airflow):
    """The retry at the end recovers that answer, and the decimal from ``once()``."""
    run, amounts, paid = Run(airflow, APPROVAL), [42], []

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=1, retry_delay=timedelta(0))
        def settle():
            fee = once("fee", lambda: Decimal(len(amounts)))
            if ask("Pay?", body=f"{amounts[-1]} EUR", options=["Approve", "Reject"]).choice == "Approve":
                paid.append(amounts[-1] + fee)

        settle()
    airflow.deploy(dag)
    run.advance()
    amounts.append(4200)
    run.answer("ada", "Approve").raise_for_status()
    run.advance()

    page = airflow.call("bob", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    assert (paid, "4200 EUR" in page) == ([], True)
    assert "Asked again. The question changed after the last answer" in page

    run.answer("bob", "Approve").raise_for_status()
    assert run.advance(kill_after=1)
    assert (run.state(), set(paid)) == ("success", {4201})
