"""Delegations are stored in a Variable, applied to open requests and audited."""

from __future__ import annotations

import json
from datetime import timedelta
from typing import Any

import pytest
from airflow.sdk import DAG
from dev import rows
from dev.harness import mock_supervisor

from airflow_handoff._airflow.assignees import find_abandoned_requests
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log, records, variables
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.delegation import VARIABLE
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, Undelivered
from airflow_handoff.operators.hitl import HITLOperator
from airflow_handoff.server.services.tasks import recovery

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]

ALICE, BOB = (Respondent(id=name, name=name) for name in ("alice", "bob"))


async def delegate(api: Any, user: str, **body: Any) -> Any:
    """Ask the route."""
    later = (rows.utcnow() + timedelta(hours=1)).isoformat()
    return await api.call("POST", "/handoff/v1/delegations", user=user, json={"until": later, **body})


async def test_delegation_applies_to_pending_requests(api, dag_id):
    """It works on Airflow's endpoint, and the audit log names the delegator."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(ALICE,)))
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob")).status_code == 403
    made = await delegate(api, "alice", to="bob")
    assert made.status_code == 200, made.text
    assert made.json()["open_requests"] == 1
    _, detail = rows.read_task(dag_id, "run", "gate")
    assert [person["id"] for person in detail.assignees] == ["alice", "bob"]
    listed = await api.call("GET", "/handoff/v1/delegations", user="viewer")
    (one,) = listed.json()["delegations"]
    assert (one["from"], one["to"], one["by"]) == ("alice", "bob", "alice")
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob")).status_code == 200
    entries = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}")).json()["entries"]
    assert [(entry["who"], entry["for_whom"]) for entry in entries] == [("bob", "alice")]
    lines = audit_log.read_entries(("handoff_delegation",), dag_ids=[dag_id], limit=10)
    assert [line.owner for line in lines] == ["alice"]
    assert "bob for alice until" in json.loads(lines[0].extra)["detail"]


async def test_a_delegation_ends(api, dag_id):
    """After that, bob can no longer answer."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(ALICE,)))
    await delegate(api, "alice", to="bob")
    ended = await api.call("POST", "/handoff/v1/delegations/end", user="alice", json={"to": "bob"})
    assert (ended.status_code, ended.json()["open_requests"]) == (200, 1)
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob")).status_code == 403
    again = await api.call("POST", "/handoff/v1/delegations/end", user="alice", json={"to": "bob"})
    assert again.status_code == 404


async def test_delegation_expires(api, dag_id):
    """It expires even though the stored request still names the delegate."""
    over = Delegation(delegator="alice", receiver="bob", until=rows.utcnow() - timedelta(seconds=1))
    asked = rows.build_question(assigned_users=(ALICE,))
    for task_id, policy in (("plain", None), ("ruled", Rules(first=(ALICE,)))):
        rows.add_task(
            *(dag_id, "run", task_id),
            asked=asked,
            policy=policy,
            delegations=(over,),
            row_people=(ALICE, BOB),
        )
        refused = await api.patch(dag_id, task_id, ["Approve"], user="bob")
        assert (refused.status_code, "Assignees: alice" in refused.text) == (403, True), refused.text
        shown = await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run/requests/{task_id}", user="bob")
        assert shown.json()["mine"] is False
        assert (await api.patch(dag_id, task_id, ["Approve"], user="alice")).status_code == 200


@pytest.mark.parametrize(
    ("user", "body", "status", "words"),
    [
        ("bob", {"from": "alice", "to": "bob"}, 403, "Only alice"),
        ("alice", {"to": "alice"}, 400, "themselves"),
        ("alice", {"to": "bob", "until": "2020-01-01T00:00:00Z"}, 400, "future"),
        ("alice", {"to": "bbo"}, 400, "Unknown user bbo"),
        ("alice", {"to": "viewer"}, 400, "viewer may not answer"),
        ("viewer", {"to": "bob"}, 403, "viewer may not answer"),
        ("admin", {"from": "viewer", "to": "bob"}, 403, "cannot delegate"),
        ("alice", {"to": ""}, 422, ""),
        (None, {"to": "bob"}, 401, ""),
    ],
)
async def test_invalid_delegations(api, dag_id, user, body, status, words):
    """Users can delegate only their own requests."""
    response = await delegate(api, user, **body)
    assert response.status_code == status, response.text
    assert words in response.text
    assert variables.read_from_database(VARIABLE) is None


async def test_an_admin_delegates_for_others(api, dag_id):
    """This requires permission to edit Variables. A repeated delegation replaces the first."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(ALICE,)))
    for _ in range(2):
        assert (await delegate(api, "admin", **{"from": "alice", "to": "bob"})).status_code == 200
    assert len(json.loads(variables.read_from_database(VARIABLE))) == 1
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200


async def test_delegations_are_limited_per_user(api, dag_id, monkeypatch):
    """One user cannot use up the shared limit."""
    monkeypatch.setattr("airflow_handoff._airflow.apiserver.filter_known_users", lambda names: None)
    found = [await delegate(api, "bob", to=f"friend {number}") for number in range(21)]
    assert [one.status_code for one in found] == [200] * 20 + [409]
    assert found[0].json()["checked"] is False, "whoever delegates is asked whether the name is right"
    assert (await delegate(api, "alice", to="bob")).status_code == 200


async def test_corrupt_variable_is_ignored(api, dag_id):
    """New delegations can still be stored."""
    variables.update_variable(VARIABLE, lambda stored: "not json")
    assert (await api.call("GET", "/handoff/v1/delegations")).json() == {"delegations": []}
    assert (await delegate(api, "alice", to="bob")).status_code == 200
    assert len(json.loads(variables.read_from_database(VARIABLE))) == 1


async def hand_over(api: Any, dag_id: str, user: str, **body: Any) -> Any:
    """Ask the route."""
    path = f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate/hand-over"
    return await api.call("POST", path, user=user, json=body)


async def test_reassign_one_request(api, dag_id):
    """Only an assignee can do so, and other requests are unaffected."""
    for task_id in ("gate", "other"):
        rows.add_task(dag_id, "run", task_id, asked=rows.build_question(assigned_users=(ALICE,)))
    for user, body, status, words in (
        ("bob", {"to": "bob"}, 403, "(alice)"),
        ("alice", {"to": "bbo"}, 400, "Unknown user bbo"),
        ("alice", {"to": "alice"}, 400, "already assigned"),
        ("alice", {"to": "viewer"}, 400, "viewer may not answer requests"),
    ):
        refused = await hand_over(api, dag_id, user, **body)
        assert (refused.status_code, words in refused.text) == (status, True), refused.text
    given = await hand_over(api, dag_id, "alice", to="bob", note="He has ordered it")
    assert given.json() == {"from": "alice", "to": "bob", "checked": True}, given.text
    (line,) = audit_log.read_entries(("handoff_handed_over",), dag_ids=[dag_id], limit=10)
    assert (line.owner, json.loads(line.extra)["note"]) == ("alice", "He has ordered it")
    assert json.loads(line.extra)["detail"] == "bob for alice, reassigned by alice"
    path = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=gate"
    shown = (await api.call("GET", path, user="bob", cookie=True)).text
    assert "alice</strong> reassigned to you" in shown
    assert "He has ordered it" in shown
    # A delegation that begins or ends later takes nothing of it.
    await delegate(api, "alice", to="admin")
    assert (await api.patch(dag_id, "other", ["Approve"], user="bob")).status_code == 403
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob")).status_code == 200
    entries = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}")).json()["entries"]
    assert [(entry["who"], entry["for_whom"]) for entry in entries] == [("bob", "alice")]


async def test_reassignment_persists(api, dag_id):
    """It survives a retry or a clear."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(ALICE,)))
    for user, to in (("alice", "admin"), ("alice", "bob")):
        assert (await hand_over(api, dag_id, user, to=to)).status_code == 200
    rows.clear_with_history(dag_id)
    record = records.read_request(dag_id, "run", "gate", -1)
    with DAG("d"):
        gate = HITLOperator(task_id="gate", subject="Go?", options=["a"], assigned_users=[ALICE.model_dump()])
    with mock_supervisor() as driver:
        driver.try_number = 2
        driver.supervisor.xcoms["gate", -1, Event.REASSIGNED] = recovery.read_reassignments(record)
        driver.start(gate)
        assert [person.id for person in driver.supervisor.row.assigned_users] == ["alice", "bob"]


async def test_delegates_are_notified(api, dag_id):
    """A task with notifiers also notifies the new delegate."""
    for task_id, notified in (("gate", {"alice": "digest"}), ("silent", {})):
        rows.add_task(
            dag_id, "run", task_id, asked=rows.build_question(assigned_users=(ALICE,)), notified=notified
        )
    assert (await delegate(api, "alice", to="bob")).json()["open_requests"] == 2
    woken = {name: rows.read_task(dag_id, "run", name)[0] != rows.SUSPENDED for name in ("gate", "silent")}
    assert woken == {"gate": HAS_AWAITING_INPUT, "silent": False}


async def test_an_op_can_reassign_an_abandoned_request(api, dag_id):
    """Pages, metrics and the doctor report abandoned requests, and an Op can reassign them."""

    carol = Respondent.from_value("carol")
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(carol,)))
    rows.add_task(dag_id, "run", "fine", asked=rows.build_question(assigned_users=(carol, ALICE)))
    assert [key.dag_id for key in find_abandoned_requests()].count(dag_id) == 1
    rows.add_task(dag_id, "run", "untold", undelivered=Undelivered(reasons=("no connection",), nobody=True))
    health = (await api.call("GET", "/handoff/v1/health")).json()["findings"]
    found = {one["check"]: one["subject"] for one in health if one["subject"].startswith(dag_id)}
    assert found == {"nobody-left": f"{dag_id}/run/gate", "nobody-told": f"{dag_id}/run/untold"}
    listed = await api.call("GET", f"/handoff/inbox?view=all&dag={dag_id}", user="alice", cookie=True)
    assert listed.text.count("On hold") == 1
    assert listed.text.count("No one was notified") == 1
    path = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=gate"
    shown = (await api.call("GET", path, user="alice", cookie=True)).text
    assert "No active assignee" in shown
    assert '<option value="carol">carol</option>' not in shown
    assert '<option value="carol">carol</option>' in (await api.call("GET", path, cookie=True)).text
    assert (await hand_over(api, dag_id, "viewer", to="bob", **{"from": "carol"})).status_code == 403
    assert (await hand_over(api, dag_id, "alice", to="bob")).status_code == 403, (
        "alice has no place of her own"
    )
    assert (await hand_over(api, dag_id, "alice", to="bob", **{"from": "carol"})).status_code == 403
    given = await hand_over(api, dag_id, "admin", to="bob", **{"from": "carol"})
    assert given.status_code == 200, given.text
    assert [key.dag_id for key in find_abandoned_requests()].count(dag_id) == 0
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200


async def test_delegation_does_not_wait_for_a_long_running_task(api, dag_id):
    """Otherwise one stuck task would delay every delegation of its assignees."""
    from airflow_handoff.server.services.users import delegations

    rows.add_task(dag_id, "run", "gate", state="running", asked=rows.build_question(assigned_users=["admin"]))
    record = records.read_request(dag_id, "run", "gate", -1)
    assert not delegations._is_suspending(record, rows.utcnow())
    rows.change_task(dag_id, "run", "gate", queued_dttm=rows.utcnow())
    assert delegations._is_suspending(records.read_request(dag_id, "run", "gate", -1), rows.utcnow())
    rows.remove_task(dag_id, "run", "gate")
