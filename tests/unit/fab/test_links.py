"""Under FAB, a signed link has its user's current permissions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx
import jwt
import pytest
from dev import rows
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route
from tests.unit.fab import accounts
from tests.unit.server.conftest import Api
from tests.unit.server.pages.forms import form_of, send

from airflow_handoff._airflow.assignees import find_abandoned_requests
from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.question import Respondent

KEY = "unit-test-key-unit-test-key"
CAROL, BOB = Respondent(id="carol", name="Carol"), Respondent(id="3", name="Bob")
SECRET = "Pay Olaf 4200?"


@pytest.fixture(autouse=True)
def _keys(api: Api, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A key to sign links with, and one for the forms; links that a test has ended hold in the next one."""
    from airflow_handoff.compat import secrets

    monkeypatch.setattr(secrets, "read_link_keys", lambda: KEY)
    monkeypatch.setattr(secrets, "read_api_secret", lambda: "the-secret-of-the-api-server")


def mailed(dag_id: str, person: Respondent, *, made_at: datetime | None = None, **asked: Any) -> str:
    """Create a request for Carol and Bob, and return the address of a link that one of them was sent."""
    question = rows.build_question(SECRET, form={}, assigned_users=(CAROL, BOB))
    found = rows.read_task(dag_id, "run", "ask")[1] if asked.pop("again", False) else None
    ti_id = str(found.ti_id) if found else rows.add_task(
        dag_id, "run", "ask", asked=question, signed_links=True, **asked
    )  # fmt: skip
    until = datetime.now(UTC) + timedelta(hours=1)
    claim = LinkClaim(ti_id, question.digest, person, until, created_at=made_at)
    return f"/handoff/link?token={LinkKeys.parse(KEY).sign_claim(claim)}"


async def approve(api: Api, page: httpx.Response) -> httpx.Response:
    """Send the form of an opened link."""
    return await send(api, "/handoff/link", {**form_of(page), "option": "Approve"}, user=None)


def responded_by(dag_id: str) -> Any:
    """Who has answered."""
    row = rows.read_task(dag_id, "run", "ask")[1]
    assert row is not None
    return row.responded_by


@pytest.mark.parametrize(
    ("leaves", "said"),
    [
        (accounts.deactivated, "has no active account"),
        (accounts.deleted, "has no active account"),
        (accounts.demoted, "carol may not answer requests of the Dag"),
    ],
    ids=["deactivated", "deleted", "role"],
)
@pytest.mark.asyncio
async def test_links_of_a_deactivated_user_stop_working(
    api: Api, dag_id: str, leaves: Callable[[str], AbstractContextManager[None]], said: str
) -> None:
    """The link and any open page stop working. Other users' links still work."""
    carols, bobs = mailed(dag_id, CAROL), mailed(dag_id, BOB, again=True)
    open_page = await api.call("GET", carols, user=None)
    assert (open_page.status_code, SECRET in open_page.text) == (200, True)
    with leaves("carol"):
        for answer in (await api.call("GET", carols, user=None), await approve(api, open_page)):
            assert answer.status_code == 403
            assert said in answer.text
            assert SECRET not in answer.text
        assert responded_by(dag_id) is None
        taken = await approve(api, await api.call("GET", bobs, user=None))
        assert taken.status_code == 200, taken.text
    assert responded_by(dag_id) == {"id": "3", "name": "bob"}


@pytest.mark.asyncio
async def test_an_op_can_reassign_an_abandoned_request(api: Api, dag_id: str) -> None:
    """Only an Op can reassign a request whose only assignee has left."""
    from airflow_handoff._airflow import apiserver

    assert apiserver.filter_known_users({"4", "carol", "99", "craol"}) == {"4", "carol"}
    rows.add_task(
        dag_id,
        "run",
        "gate",
        asked=rows.build_question(form={}, assigned_users=(Respondent.from_value("carol"),)),
    )
    path = f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate/hand-over"
    body = {"from": "carol", "to": "alice"}
    assert [key.dag_id for key in find_abandoned_requests()].count(dag_id) == 0
    assert (await api.call("POST", path, json=body, user="bob")).status_code == 403
    with accounts.deleted("carol"):
        assert [key.dag_id for key in find_abandoned_requests()].count(dag_id) == 1
        assert (await api.call("POST", path, json=body, user="bob")).status_code == 403
        given = await api.call("POST", path, json=body, user="admin")
        assert given.status_code == 200, given.text
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200


@pytest.mark.asyncio
async def test_link_does_not_transfer_with_username(api: Api, dag_id: str) -> None:
    """It is bound to the account ID."""
    link = mailed(dag_id, Respondent(id="4", name="bob"))
    assert (await api.call("GET", link, user=None)).status_code == 200
    with accounts.deleted("carol"):
        page = await api.call("GET", link, user=None)
    assert (page.status_code, "has no active account" in page.text) == (403, True)


@pytest.mark.asyncio
async def test_link_is_checked_again_after_delay(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user can lose access while an answer is delayed."""
    from airflow_handoff.server.services import telemetry

    page = await api.call("GET", mailed(dag_id, CAROL), user=None)
    # So young that it has not settled when the answer comes, on a busy machine either.
    rows.change_task(dag_id, "run", "ask", updated_at=rows.utcnow() + timedelta(seconds=3))
    with ExitStack() as later:
        left = accounts.deactivated("carol")
        monkeypatch.setattr(telemetry, "count_delayed_answer", lambda why: later.enter_context(left))
        refused = await approve(api, page)
    assert (refused.status_code, responded_by(dag_id)) == (403, None)


@pytest.mark.asyncio
async def test_revoke_links(api: Api, dag_id: str) -> None:
    """Revoking another user's links requires permission to edit Variables."""
    before = datetime.now(UTC)
    old, new = mailed(dag_id, CAROL), mailed(dag_id, CAROL, made_at=before, again=True)

    async def end(user: str) -> httpx.Response:
        return await api.call("POST", "/handoff/v1/links/end", json={"person": "carol"}, user=user)

    refused = await end("alice")
    assert (refused.status_code, "edit Variables" in refused.text) == (403, True)
    assert (await api.call("GET", new, user=None)).status_code == 200
    for user in ("olaf", "carol"):
        ended = await end(user)
        assert ended.status_code == 200, ended.text
        assert ended.json()["open_requests"] >= 1
    for link in (old, new):
        page = await api.call("GET", link, user=None)
        assert (page.status_code, "were revoked" in page.text) == (403, True), page.text
    later = mailed(dag_id, CAROL, made_at=datetime.now(UTC), again=True)
    assert (await approve(api, await api.call("GET", later, user=None))).status_code == 200
    assert responded_by(dag_id) == {"id": "4", "name": "carol"}


@pytest.mark.asyncio
async def test_departed_users_are_not_emailed(api: Api, dag_id: str) -> None:
    """The task looks up inactive users and the requester through reserved XCom keys."""
    from airflow_handoff.hitl.delivery.revocations import encode_users_key
    from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

    async def airflow(_: Request) -> JSONResponse:
        """Airflow's own route, once it has looked at the token."""
        return JSONResponse({"detail": {"reason": "not_found"}}, 404)

    found = HandoffMiddleware(Starlette(routes=[Route("/execution/xcoms/{rest:path}", airflow)]))
    attempt = rows.add_task(dag_id, "run", "ask")
    token = jwt.encode({"sub": attempt}, None, "none")
    headers = {"authorization": f"Bearer {token}"}
    xcoms = f"http://airflow.example/execution/xcoms/{dag_id}/run/ask"
    async with httpx.AsyncClient(transport=httpx.ASGITransport(found), headers=headers) as task:
        path = f"{xcoms}/{encode_users_key([CAROL, BOB])}"
        assert (await task.get(path)).status_code == 404, "nobody has left"
        for leaves in (accounts.deactivated, accounts.deleted):
            with leaves("carol"):
                assert (await task.get(path)).json()["value"] == ["carol"]
        for called in ("bob", "Bob Example"):
            rows.change_run(dag_id, "run", triggering_user_name=called)
            starter = {"id": "3", "name": "bob", "mail": "bob@example.org"}
            assert (await task.get(f"{xcoms}/handoff_run_started_by")).json()["value"] == [starter]
