"""``once()`` never repeats a side effect silently."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import DAG, task
from tests.model.run import Run
from tests.model.scenarios import APPROVAL

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT as HAS_STATE_STORE
from airflow_handoff.decorators import ask, once


def charging_run(airflow):
    run, charges = Run(airflow, APPROVAL), []

    def charge():
        charges.append(f"receipt-{len(charges)}")
        return charges[-1]

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=1, retry_delay=timedelta(0))
        def settle():
            ask(f"Send {once('charge', charge)}?", options=["Approve"])

        settle()
    airflow.deploy(dag)
    run.advance()
    return run, charges


def test_result_survives_a_retry_but_not_a_clear_or_its_run(airflow):
    run, charges = charging_run(airflow)
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert (run.state(), len(charges)) == ("success", 1)
    assert "receipt" not in str(run.ok("admin", "GET", "/api/v2/eventLogs?event=handoff_once"))
    run.recreate()
    run.advance(kill_after=1)
    run.clear()
    run.advance()
    assert len(charges) == 3


@pytest.mark.parametrize("problem", ["separate_execution_api", "cleaned_log"])
def test_retry_uses_the_state_store_or_fails(airflow, request, problem):
    if problem == "separate_execution_api":
        request.getfixturevalue(problem)
    run, charges = charging_run(airflow)
    run.answer("ada")
    if problem == "cleaned_log":
        run.delete_audit_log()
    assert run.advance(kill_after=1)
    assert len(charges) == 1
    assert (run.state() != "failed") == HAS_STATE_STORE
