"""Requests whose task is slow to start or to exit, as it is on Kubernetes and Edge."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.utils.session import create_session
from dev import rows
from sqlalchemy import text

from airflow_handoff._store import edge_jobs, inbox
from airflow_handoff._store.records import TaskKey
from airflow_handoff.server.services.request import StoredRequest

pytestmark = pytest.mark.asyncio


@pytest.fixture
def edge(api, monkeypatch):
    """Configure EdgeExecutor, and return a function that runs SQL. The job table does not exist yet."""

    def execute(statement, **values):
        with create_session() as session:
            session.execute(text(statement), values)

    monkeypatch.setenv(
        "AIRFLOW__CORE__EXECUTOR", "LocalExecutor,airflow.providers.edge3.executors.EdgeExecutor"
    )
    monkeypatch.setattr(edge_jobs, "_table_exists", False)
    yield execute
    execute("DROP TABLE IF EXISTS edge_job")


@pytest.mark.parametrize(
    ("state", "index", "age", "waits"),
    [
        ("running", 1, 5, True),
        ("restarting", 1, 5, True),
        ("success", 1, 5, False),
        ("running", 0, 5, False),  # Another mapped instance.
        ("running", 1, 600, False),  # The worker has died.
    ],
)
async def test_an_answer_waits_for_the_edge_job(edge, dag_id, state, index, age, waits):
    """Requests can also be read before a scheduler has created the table."""

    def must_wait():
        return (
            StoredRequest.load(TaskKey(dag_id, "run", "ask", 1)).compute_resume_wait(
                rows.utcnow(), timedelta(0)
            )
            > 0
        )

    rows.add_task(dag_id, "run", "ask", map_index=1, age=age)
    assert not must_wait()
    edge("CREATE TABLE edge_job (dag_id, task_id, run_id, map_index, try_number, state)")
    edge(
        "INSERT INTO edge_job VALUES (:dag, 'ask', 'run', :index, 1, :state)",
        dag=dag_id,
        index=index,
        state=state,
    )
    assert must_wait() is waits


@pytest.mark.parametrize("state", ["scheduled", "queued", "running"])
async def test_a_request_stays_listed_during_a_reminder(api, dag_id, state):
    """It leaves the run status and the metrics when it is answered."""

    async def listed():
        status = (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run")).json()["status"]
        return status, dag_id in inbox.count_pending_by_dag()

    rows.add_task(dag_id, "run", "ask", state=state, queued_age=61 if state == "scheduled" else 1)
    assert await listed() == ("Interrupted", True)
    rows.answer_directly(dag_id, "run", "ask", ["Approve"], {})
    assert await listed() == ("Running", False)
