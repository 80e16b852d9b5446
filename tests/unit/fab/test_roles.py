"""FAB permissions are consistent across channels and lists."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any
from urllib.parse import urlencode

import pytest
from airflow.models.serialized_dag import SerializedDagModel
from airflow.sdk import DAG
from airflow.serialization.serialized_objects import LazyDeserializedDAG
from dev import rows
from tests.system.auth_managers.groups_auth_manager import GroupsAuthManager
from tests.unit.server.conftest import ROOT_PATH, Api
from tests.unit.server.pages.forms import form_of, send

from airflow_handoff.hitl.question import Respondent
from airflow_handoff.operators.hitl import ApprovalOperator

pytestmark = pytest.mark.asyncio

#: Alice has the number 2; carol is in the group that a deployment's own auth manager knows.
PEOPLE = {
    "by_id": [{"id": 2, "name": "Somebody"}],
    "by_name": [{"id": "alice", "name": "alice"}],
    "group": [{"id": "finance", "name": "The finance team"}],
    "anyone": [],
}
MINE = {
    "alice": {"by_id", "by_name", "anyone"},
    "carol": {"group", "anyone"},
    "olaf": {"anyone"},
    "admin": {"anyone"},
    "viewer": set[str](),
}


@pytest.fixture(autouse=True)
def _groups(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    """An auth manager that takes ids of assignees for groups, too; a key for the forms."""
    from airflow.api_fastapi.app import get_auth_manager

    from airflow_handoff.compat import secrets

    monkeypatch.setattr(get_auth_manager(), "__class__", GroupsAuthManager)
    monkeypatch.setattr(secrets, "read_api_secret", lambda: "the-secret-of-the-api-server")


def ask(dag_id: str) -> None:
    """Create a request for each of :data:`PEOPLE`."""
    for task_id, people in PEOPLE.items():
        asked = rows.build_question(
            task_id, form={}, assigned_users=tuple(map(Respondent.from_value, people))
        )
        rows.add_task(dag_id, "run", task_id, asked=asked)


async def airflows_page(api: Api, dag_id: str, task_id: str, user: str) -> int:
    """Approve as Airflow's own page does."""
    return (await api.patch(dag_id, task_id, ["Approve"], user=user)).status_code


async def our_route(api: Api, dag_id: str, task_id: str, user: str) -> int:
    """Approve through our route, as the command line does."""
    return (await api.approve(dag_id, task_id, user=user)).status_code


async def our_page(api: Api, dag_id: str, task_id: str, user: str) -> int:
    """Approve on the answer page; those who may not get a reason instead of buttons."""
    address = "/handoff/answer?" + urlencode({"dag_id": dag_id, "run_id": "run", "task_id": task_id})
    page = await api.call("GET", address, user=user, cookie=True)
    sent = await send(api, address, {**form_of(page), "option": "Approve"}, user)
    assert ('id="why"' in page.text) is (sent.status_code == 403), page.text
    return {303: 200}.get(sent.status_code, sent.status_code)


async def our_inbox(api: Api, dag_id: str, task_id: str, user: str) -> int:
    """Approve in the inbox, among all that wait."""
    address = f"/handoff/inbox?view=all&dag={dag_id}"
    page = await api.call("GET", address, user=user, cookie=True)
    boxes = re.findall(r'name="request" value="([^"]+)"', page.text)
    (box,) = (box for box in boxes if task_id in json.loads(b64decode(box + "==", b"-_")))
    sent = await send(api, address, {**form_of(page), "request": box, "option": "Approve"}, user)
    page = await api.call("GET", sent.headers["location"].partition(ROOT_PATH)[2], user=user, cookie=True)
    return 200 if "You approved 1 request" in page.text else 403


@pytest.mark.parametrize("answer", [airflows_page, our_route, our_page, our_inbox])
async def test_the_auth_manager_decides_who_may_answer(
    api: Api, dag_id: str, answer: Callable[[Api, str, str, str], Awaitable[int]]
) -> None:
    """Unauthorized users get 403, even admins."""
    ask(dag_id)
    for task_id, who in {"by_id": "alice", "by_name": "alice", "group": "carol", "anyone": "olaf"}.items():
        for refused in (name for name, mine in MINE.items() if task_id not in mine):
            assert await answer(api, dag_id, task_id, refused) == 403, (task_id, refused)
        assert await answer(api, dag_id, task_id, who) == 200, task_id
        number = {"alice": "2", "carol": "4", "olaf": "5"}[who]
        assert rows.read_task(dag_id, "run", task_id)[1].responded_by == {"id": number, "name": who}  # type: ignore[union-attr]


async def test_requests_that_the_user_may_answer_are_identified(api: Api, dag_id: str) -> None:
    """Requests match by ID, name and group."""
    ask(dag_id)
    for user, mine in MINE.items():
        listed = await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}", user=user)
        found = {one["task_instance"]["task_id"] for one in listed.json()["hitl_details"] if one["mine"]}
        assert found == mine, user
        inbox = await api.call("GET", f"/handoff/inbox?dag={dag_id}", user=user, cookie=True)
        assert set(re.findall(r'aria-label="Select (?!all")([^"]+)"', inbox.text)) == mine, user


async def test_hidden_audit_entries_are_pointed_out(api: Api, dag_id: str) -> None:
    """Only Admin can read audit logs. Others see their own answers and a note."""
    ask(dag_id)
    for task_id, who in {"by_id": "alice", "group": "carol"}.items():
        assert await our_route(api, dag_id, task_id, who) == 200

    async def audit(user: str) -> tuple[list[str], Any]:
        found = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}", user=user)).json()
        return [entry["who"] for entry in found["entries"]], found["withheld"]

    assert await audit("admin") == (["alice", "carol"], None)
    for user, own in (("alice", ["alice"]), ("olaf", [])):
        entries, withheld = await audit(user)
        assert entries == own
        assert "only your own answers" in withheld


async def test_administrative_permissions(api: Api) -> None:
    """Op and Admin can read health checks and act for others. User cannot."""
    until = (rows.utcnow() + timedelta(hours=1)).isoformat()
    made = {"from": "alice", "to": "carol", "until": until}
    for user, settings, others in (("admin", 200, 200), ("olaf", 200, 200), ("carol", 403, 403)):
        assert (await api.call("GET", "/handoff/v1/health", user=user)).status_code == settings
        delegated = await api.call("POST", "/handoff/v1/delegations", json=made, user=user)
        ended = await api.call("POST", "/handoff/v1/links/end", json={"person": "bob"}, user=user)
        assert (delegated.status_code, ended.status_code) == (others, others), user


async def test_the_doctor_names_roles_that_cannot_see_the_inbox(api: Api, dag_id: str) -> None:
    """The doctor names roles that cannot see plugins. They can still open requests from the task."""
    with DAG(dag_id, schedule=None) as dag:
        ApprovalOperator(task_id="gate", subject="Go?")
    SerializedDagModel.write_dag(LazyDeserializedDAG.from_dag(dag), bundle_name="bundle")
    rows.add_task(dag_id, "run", "gate")
    links = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/links"
    assert list((await api.call("GET", links, user="alice")).json()["extra_links"]) == ["Answer page"]
    assert (await api.call("GET", "/api/v2/plugins", user="alice")).status_code == 403
    findings = (await api.call("GET", "/handoff/v1/health", user="admin")).json()["findings"]
    (hidden,) = (one for one in findings if one["check"] == "inbox-hidden")
    assert (hidden["subject"], hidden["level"]) == ("role User", "warning")


async def test_delegation_by_username(api: Api, dag_id: str) -> None:
    """It applies until it ends, however the request identifies the assignee."""
    ask(dag_id)
    until, route = (rows.utcnow() + timedelta(hours=1)).isoformat(), "/handoff/v1/delegations"
    assert await airflows_page(api, dag_id, "by_id", "olaf") == 403
    made = await api.call("POST", route, json={"to": "olaf", "until": until}, user="alice")
    assert made.status_code == 200, made.text
    assert await airflows_page(api, dag_id, "by_id", "olaf") == 200
    ended = await api.call("POST", f"{route}/end", json={"to": "olaf"}, user="alice")
    assert ended.status_code == 200, ended.text
    assert await airflows_page(api, dag_id, "by_name", "olaf") == 403
    assert await airflows_page(api, dag_id, "by_name", "alice") == 200


@pytest.mark.parametrize("give", [airflows_page, our_route], ids=lambda give: give.__name__)
async def test_answer_records_username(api: Api, dag_id: str, give: Callable[..., Awaitable[int]]) -> None:
    """Groups list usernames, not the full names that Airflow 3.4 records."""
    ask(dag_id)
    assert await give(api, dag_id, "by_name", "alice") == 200
    assert rows.read_task(dag_id, "run", "by_name")[1].responded_by == {"id": "2", "name": "alice"}
