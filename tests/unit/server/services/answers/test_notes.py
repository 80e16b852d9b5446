"""Outcomes are appended to the Dag run's note."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import jwt
import pytest
from dev import rows

from airflow_handoff._store import notes, records
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware
from airflow_handoff.server.services.tasks import recovery

pytestmark = pytest.mark.asyncio


async def push(dag_id: str, text: Any, status: int = 201, key: str = "note") -> None:
    """Push the XCom as the task ``gate`` does, to an Airflow that answers with *status*."""

    async def app(scope, receive, send):
        await receive()
        await send({"type": "http.response.start", "status": status, "headers": []})
        await send({"type": "http.response.body", "body": b"{}"})

    async def body():
        return {"type": "http.request", "body": json.dumps(text).encode()}

    async def ignore(message):
        pass

    task = records.read_request(dag_id, "run", "gate", -1)
    token = jwt.encode({"sub": task.ti_id}, None, "none").encode()
    path = f"/execution/xcoms/{dag_id}/run/gate/handoff_{key}"
    scope = {
        "type": "http",
        "method": "POST",
        "path": path,
        "headers": [(b"authorization", b"Bearer " + token)],
    }
    await HandoffMiddleware(app)(scope, body, ignore)


async def test_note_is_appended(api, dag_id):
    """Nothing is added if Airflow does not accept the task's call."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/api/v2/dags/{dag_id}/dagRuns/run"
    await push(dag_id, "gate: approved by eve", status=403)
    assert (await api.call("GET", path)).json()["note"] is None
    await push(dag_id, "gate: approved by ada")
    assert (await api.call("GET", path)).json()["note"] == "gate: approved by ada"
    await push(dag_id, "gate: rejected by bob")
    assert (await api.call("GET", path)).json()["note"] == "gate: approved by ada\n\ngate: rejected by bob"


async def test_once_is_remembered_across_attempts(api, dag_id):
    """Until the task is cleared."""
    rows.add_task(dag_id, "run", "gate")
    receipt = {"name": "charge", "value": {"paid": 9}}
    await push(dag_id, json.dumps(receipt), key="once")
    attempt = records.read_request(dag_id, "run", "gate", -1)
    assert [recovery.read_once_results(attempt, number) for number in (0, 1)] == [[receipt], []]


async def test_message_threads_survive_a_clear(api, dag_id):
    """They are read from the cleared attempt."""
    from airflow.models.taskinstance import TaskInstance, clear_task_instances
    from airflow.utils.session import create_session
    from sqlalchemy import select

    rows.add_task(dag_id, "run", "gate", threads={"U1": "chat|D1 1.5"})
    attempt = records.read_request(dag_id, "run", "gate", -1)
    assert recovery.read_notification_threads(attempt) == []
    with create_session() as session:
        clear_task_instances(list(session.scalars(select(TaskInstance).filter_by(dag_id=dag_id))), session)
    if not HAS_REGIONS:  # where the scheduler counts tries, not the clear
        rows.change_task(dag_id, "run", "gate", try_number=2)
    attempt = records.read_request(dag_id, "run", "gate", -1)
    assert recovery.read_notification_threads(attempt) == [("U1", "chat|D1 1.5")]


async def test_concurrent_notes_are_all_kept(api, dag_id):
    """This includes creating the note. A full note is unchanged."""
    rows.add_task(dag_id, "run", "gate")
    texts = [f"gate {number}: approved by ada" for number in range(16)]
    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(lambda text: notes.append_to_run_note(dag_id, "run", text), texts))
    assert not notes.append_to_run_note(dag_id, "run", "x" * 600)
    noted = (await api.call("GET", f"/api/v2/dags/{dag_id}/dagRuns/run")).json()["note"]
    assert sorted(noted.split("\n\n")) == sorted(texts)
