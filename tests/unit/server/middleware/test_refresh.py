"""The middleware updates the stored question on an upsert."""

from __future__ import annotations

import json

import pytest
from dev import rows

from airflow_handoff._schema import keys
from airflow_handoff._store import audit_log
from airflow_handoff.server.middleware import refresh
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

pytestmark = pytest.mark.asyncio


@pytest.fixture(autouse=True)
def an_airflow_that_keeps_the_first_question(monkeypatch):
    """As all do up to 3.3."""
    monkeypatch.setattr(refresh, "HAS_REPLACED_QUESTIONS", False)


class Upsert:
    """Stands for Airflow's execution API: keeps the row as it was first written."""

    def __init__(self, status: int = 201, body: dict | None = None) -> None:
        self.status = status
        self.body = body or {"ti_id": "x", "subject": "old"}

    async def __call__(self, scope, receive, send):
        """Answer."""
        while (await receive()).get("more_body"):
            pass
        body = json.dumps(self.body).encode()
        headers = [(b"content-length", str(len(body)).encode()), (b"x-other", b"kept")]
        await send({"type": "http.response.start", "status": self.status, "headers": headers})
        await send({"type": "http.response.body", "body": body[:5], "more_body": True})
        await send({"type": "http.response.body", "body": body[5:]})


async def _upsert(app, ti_id, question):
    raw = json.dumps(question).encode()
    chunks = [raw[:10], raw[10:]]
    sent = []

    async def receive():
        body = chunks.pop(0)
        return {"type": "http.request", "body": body, "more_body": bool(chunks)}

    async def send(message):
        sent.append(message)

    scope = {
        "type": "http",
        "method": "POST",
        "path": f"/airflow/prod/execution/hitlDetails/{ti_id}",
        "root_path": "/airflow/prod",
        "headers": [],
    }
    await HandoffMiddleware(app)(scope, receive, send)
    return sent


NEW = {
    "ti_id": "x",
    "subject": "new",
    "body": "text",
    "options": ["c", "d"],
    "defaults": ["c"],
    "multiple": True,
    "params": {"m": {"value": 1, "description": None, "schema": {}}},
    "assigned_users": [{"id": "bob", "name": "Bob"}],
}


async def test_the_question_is_updated_before_the_response(api, dag_id):
    """The row is updated before the response is sent."""
    ti_id = rows.add_task(dag_id, "run", "gate", state="running", age=500)
    sent = await _upsert(Upsert(), ti_id, NEW)
    _, detail = rows.read_task(dag_id, "run", "gate")
    assert (detail.subject, detail.body, detail.options) == ("new", "text", ["c", "d"])
    assert (detail.defaults, detail.multiple, detail.params) == (["c"], True, NEW["params"])
    assert detail.assignees == NEW["assigned_users"]
    assert (rows.utcnow() - detail.created_at).total_seconds() < 60
    body = json.loads(b"".join(message.get("body", b"") for message in sent))
    assert body == {"ti_id": "x", "subject": "new"}, "no member that Airflow's response does not have"
    headers = dict(sent[0]["headers"])
    assert int(headers[b"content-length"]) == len(sent[1]["body"])
    assert headers[b"x-other"] == b"kept"


async def test_a_question_that_airflow_replaces_is_left_to_it(api, dag_id, monkeypatch):
    """The middleware changes the question neither in the row nor in the response."""
    monkeypatch.setattr(refresh, "HAS_REPLACED_QUESTIONS", True)
    ti_id = rows.add_task(dag_id, "run", "gate", state="running", age=500)
    sent = await _upsert(Upsert(), ti_id, NEW)
    assert rows.read_task(dag_id, "run", "gate")[1].subject == "Buy it?"
    assert json.loads(b"".join(message.get("body", b"") for message in sent)) == {
        "ti_id": "x",
        "subject": "old",
    }


@pytest.mark.parametrize(("can", "guarded"), [(True, "True"), (True, "False"), (False, "True")])
async def test_response_reports_whether_server_resumes_task(api, dag_id, monkeypatch, can, guarded):
    """The flag is not stored in the row."""
    monkeypatch.setattr("airflow_handoff._store.answers.can_resume_deferred_tasks", lambda: can)
    monkeypatch.setenv("AIRFLOW__HANDOFF__GUARD_AIRFLOW_API", guarded)
    ti_id = rows.add_task(dag_id, "run", "gate", state="running")
    body = {"ti_id": ti_id, "subject": "old", "params": {}}
    sent = await _upsert(Upsert(201, body), ti_id, NEW)
    reported = json.loads(b"".join(message.get("body", b"") for message in sent))
    assert ("handoff:resumes" in reported["params"]) is (can and guarded == "True")
    assert rows.read_task(dag_id, "run", "gate")[1].params == NEW["params"]


async def test_unauthorized_upsert_changes_nothing(api, dag_id):
    """The task's token does not authorize the call."""
    ti_id = rows.add_task(dag_id, "run", "gate", state="running")
    sent = await _upsert(Upsert(403, {"detail": "no"}), ti_id, NEW)
    assert sent[0]["status"] == 403
    assert json.loads(sent[1]["body"] + sent[2]["body"]) == {"detail": "no"}
    assert rows.read_task(dag_id, "run", "gate")[1].subject == "Buy it?"


async def test_refresh_error_does_not_fail_task(api, dag_id, monkeypatch):
    """The error is logged, and the request stays open."""

    def broken(*_):
        raise RuntimeError("no database")

    monkeypatch.setattr("airflow_handoff._store.answers.refresh_question", broken)
    sent = await _upsert(Upsert(), rows.add_task(dag_id, "run", "gate", state="running"), NEW)
    assert sent[0]["status"] == 201
    assert json.loads(sent[1]["body"]) == {"ti_id": "x", "subject": "old"}


async def test_new_row_keeps_creation_time(api, dag_id):
    """Otherwise, an early answer would appear outdated."""
    ti_id = rows.add_task(dag_id, "run", "gate", state="running", row_age=-5)
    before = rows.read_task(dag_id, "run", "gate")[1].created_at
    await _upsert(Upsert(), ti_id, NEW)
    assert rows.read_task(dag_id, "run", "gate")[1].created_at == before


def _noted(dag_id):

    lines = audit_log.read_entries((keys.Event.UNKNOWN_ASSIGNEE,), dag_ids=[dag_id], limit=10)
    return [json.loads(line.extra)["detail"] for line in lines]


async def test_unknown_assignee_is_audited(api, dag_id):
    """There is one entry per attempt."""
    ti_id = rows.add_task(dag_id, "run", "gate", state="running")
    people = [{"id": "4711", "name": "alice"}, {"id": "bob", "name": "B"}]
    await _upsert(Upsert(), ti_id, {**NEW, "assigned_users": people})
    assert _noted(dag_id) == []
    people += [{"id": "carol", "name": "carol"}, {"id": "9", "name": "dan@example.org"}]
    for _ in range(2):
        sent = await _upsert(Upsert(), ti_id, {**NEW, "assigned_users": people})
        assert sent[0]["status"] == 201
    (detail,) = _noted(dag_id)
    assert "carol" in detail
    assert "9 or dan@example.org" in detail
    assert "alice" not in detail


@pytest.mark.parametrize("kind", ["another auth manager", "all are admins"])
async def test_assignees_are_unchecked_without_user_list(api, dag_id, monkeypatch, kind):
    """No warning is recorded."""
    from airflow.api_fastapi import app as airflow_app

    if kind == "all are admins":
        monkeypatch.setenv("AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS", "True")
    else:
        other = type("Other", (type(airflow_app.get_auth_manager()),), {})
        monkeypatch.setattr(airflow_app.get_auth_manager(), "__class__", other)
    asked = rows.build_question(assigned_users=({"id": "nobody", "name": "nobody"},))
    ti_id = rows.add_task(dag_id, "run", "gate", asked=asked)
    await _upsert(Upsert(), ti_id, {**NEW, "assigned_users": [{"id": "nobody", "name": "nobody"}]})
    assert _noted(dag_id) == []
    shown = (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate")).json()
    assert (shown["handoff"]["assigned_checked"], shown["handoff"]["warnings"]) == (False, [])
