"""Mark Success cannot bypass a pending request."""

from __future__ import annotations

from typing import Any

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

import httpx
from dev import rows
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route
from tests.unit.server.conftest import Api

from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

pytestmark = pytest.mark.asyncio


def mark(dag_id: str, state: str) -> None:
    """Set the state of all tasks as Airflow's own routes do, each by its row."""
    from airflow.models.taskinstance import TaskInstance
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session() as session:
        for task in session.scalars(select(TaskInstance).where(TaskInstance.dag_id == dag_id)):
            task.set_state(state, session=session)


async def airflows_route(request: Request) -> JSONResponse:
    """Stand in for Airflow's route, which would want the whole Dag."""
    try:
        await run_in_threadpool(mark, request.path_params["dag_id"], (await request.json())["new_state"])
    except HTTPException as refused:
        return JSONResponse({"detail": refused.detail}, refused.status_code)
    return JSONResponse({})


async def marked(api: Api, dag_id: str, user: str, state: str = "success", **known: Any) -> httpx.Response:
    """Mark the tasks of a run by hand."""
    inner = Starlette(
        routes=[Route("/api/v2/dags/{dag_id}/dagRuns/{rest:path}", airflows_route, methods=["PATCH"])]
    )
    async with httpx.AsyncClient(transport=httpx.ASGITransport(HandoffMiddleware(inner))) as client:
        path = f"http://airflow.example/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/ask"
        return await client.patch(path, json={"new_state": state}, headers=api.headers(user, **known))


async def test_marking_success_cannot_replace_an_answer(api: Api, dag_id: str) -> None:
    """Assignees must answer. Users who can edit Variables can mark the task."""
    rows.add_task(dag_id, "run", "ask")
    for cookie in (True, False):
        refused = await marked(api, dag_id, "alice", cookie=cookie)
        assert (refused.status_code, "Marking ask" in refused.text) == (403, True), refused.text
    assert rows.read_task(dag_id, "run", "ask")[0] == rows.SUSPENDED
    assert (await marked(api, dag_id, "admin")).status_code == 200
    assert rows.read_task(dag_id, "run", "ask")[0] == "success"


async def test_other_state_changes_are_unaffected(api: Api, dag_id: str) -> None:
    """Covers ending a run and tasks without a request."""
    rows.add_task(dag_id, "run", "ask")
    assert (await marked(api, dag_id, "alice", "failed")).status_code == 200
    rows.remove_task(dag_id, "run", "ask")
    rows.add_task(dag_id, "run", "plain", ours=False, row=False, state="running")
    assert (await marked(api, dag_id, "alice")).status_code == 200
    rows.add_task(dag_id, "run", "ask")
    mark(dag_id, "success")
    assert rows.read_task(dag_id, "run", "ask")[0] == "success"


async def test_non_python_task_can_be_marked(api: Api, dag_id: str) -> None:
    """From Airflow 3.3 on, reading the ``hitl_detail`` of its instance would raise."""
    rows.add_task(dag_id, "run", "load", ours=False, row=False, state="failed")
    rows.change_task(dag_id, "run", "load", custom_operator_name="@task.stub")
    assert (await marked(api, dag_id, "alice")).status_code == 200
