"""The status of a run names a request that never decided."""

from __future__ import annotations

from airflow.sdk import DAG, task
from tests.model.run import Run
from tests.model.scenarios import APPROVAL

from airflow_handoff.operators.hitl import ApprovalOperator


def do_nothing():
    pass


def test_run_with_a_teardown_that_is_marked_as_failed_names_its_request(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        prepare, pay, clean_up = (task(task_id=name)(do_nothing)() for name in ("prepare", "pay", "clean_up"))
        (
            prepare
            >> ApprovalOperator(task_id="ask", subject="Pay?")
            >> pay
            >> clean_up.as_teardown(setups=prepare)
        )
    run.replace_dag(dag)
    run.advance()
    run.ok("admin", "PATCH", run.path, state="failed")
    run.advance()
    status = run.ok("admin", "GET", run.handoff_path)
    assert (status["status"], run.state()) == ("Completed", "failed")
    assert (status["error"]["code"], status["error"]["approval_key"]) == ("TaskFailed", "ask")
