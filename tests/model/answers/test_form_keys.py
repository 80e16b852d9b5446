"""Comments and partly filled forms work for Handoff's operators and for the standard provider's."""

from __future__ import annotations

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, Param
from tests.model.run import Run
from tests.model.scenarios import APPROVAL
from tests.standard_provider import needs_current_standard_provider

from airflow_handoff.operators import hitl


@pytest.mark.parametrize("provider", [hitl, pytest.param(standard, marks=needs_current_standard_provider)])
def test_accepted_answer_never_fails_the_task(airflow, provider):
    run = Run(airflow, APPROVAL)
    params = {"a": Param(1, type="integer", maximum=5), "b": Param(None, type=["null", "string"])}
    with DAG(run.dag_id) as dag:
        provider.ApprovalOperator(task_id="ask", subject="Go?", params=params)
    airflow.deploy(dag)
    run.advance()
    path = f"{run.handoff_path}/approve/ask"
    for data in ({"a": 6}, {"c": 1}):
        assert airflow.call("ada", "POST", path, json={"approved": True, "data": data}).status_code == 400
    run.ok("ada", "POST", path, approved=True, data={"a": 2}, comment="ok")
    run.advance()
    assert run.state() == "success"
    [entry] = run.ok("admin", "GET", f"/handoff/v1/audit?dag_id={run.dag_id}")["entries"]
    assert (entry["params_input"], entry["comment"]) == ({"a": 2}, "ok")
