"""Mark Success on a pending request, through each of Airflow's endpoints."""

from __future__ import annotations

from typing import Any

import pytest
from airflow.models.serialized_dag import SerializedDagModel
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, TaskGroup
from airflow.serialization.serialized_objects import LazyDeserializedDAG
from dev import rows
from tests.unit.server.conftest import Api

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import ApprovalOperator

RUN = "/api/v2/dags/{dag}/dagRuns/run"
MARKED = {"new_state": "success"}
ENTITY = {"task_id": "gate.ask", **MARKED}
groups = pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="Airflow marks groups from 3.3 on")


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/taskInstances/gate.ask", MARKED),
        ("/taskInstances/pay", {**MARKED, "include_upstream": True}),
        ("/taskInstances", {"actions": [{"action": "update", "entities": [ENTITY]}]}),
        pytest.param("/taskGroupInstances/gate", MARKED, marks=groups),
        ("", {"state": "success"}),
    ],
)
@pytest.mark.asyncio
async def test_marking_success_cannot_replace_an_answer(
    api: Api, dag_id: str, path: str, body: dict[str, Any]
) -> None:
    """Bob can edit task instances but is not assigned. Olaf can delegate to himself."""
    with DAG(dag_id, schedule=None) as dag:
        with TaskGroup("gate"):
            ask = ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=["alice"])
        ask >> EmptyOperator(task_id="pay")
    SerializedDagModel.write_dag(LazyDeserializedDAG.from_dag(dag), bundle_name="bundle")
    rows.add_task(dag_id, "run", "gate.ask")
    rows.add_task(dag_id, "run", "pay", ours=False, row=False, state=None)

    async def mark(user: str) -> Any:
        return await api.call("PATCH", RUN.format(dag=dag_id) + path, json=body, user=user)

    refused = await mark("bob")
    assert "Marking gate.ask" in refused.text
    assert rows.read_task(dag_id, "run", "gate.ask")[0] == rows.SUSPENDED
    taken = await mark("olaf")
    assert taken.status_code == 200, taken.text
    assert rows.read_task(dag_id, "run", "gate.ask")[0] == "success", taken.text
