"""Cursors, capped counts and the number of authorization checks."""

from __future__ import annotations

import re
import threading
from typing import Any
from unittest import mock

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from airflow.api_fastapi.app import get_auth_manager
from dev import rows
from tests.unit.server.conftest import Api
from tests.unit.server.pages.inbox.listed_requests import _secret, ask, subjects  # noqa: F401

from airflow_handoff._airflow import apiserver, permissions
from airflow_handoff._store import inbox as store
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Vote
from airflow_handoff.server.services.audit import history
from airflow_handoff.server.services.lists import inbox

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]


async def follow(api: Api, path: str, key: str, user: str = "admin") -> list[Any]:
    """Return the items of all pages."""
    items, cursor = [], ""
    while True:
        page = (await api.call("GET", path + cursor, user=user)).raise_for_status().json()
        items += page[key]
        if not page["next_cursor"]:
            return items
        cursor = f"&cursor={page['next_cursor']}"


async def test_pending_matches_the_listing_through_airflow(api: Api, dag_id: str) -> None:
    """The client uses either endpoint, depending on its filters."""
    for number in range(5):
        rows.add_task(dag_id, "run", f"task{number}", asked=rows.build_question("Pay?"))
    ask(dag_id, "finished", state="success")
    found = await follow(api, f"/handoff/v1/pending?dag_id={dag_id}&limit=2", "hitl_details")
    listed = (await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}")).json()["hitl_details"]
    expected = {item["task_instance"]["id"]: item for item in listed}
    assert sorted(item["task_instance"]["task_id"] for item in found) == [f"task{n}" for n in range(5)]
    for item in found:
        for name in ("subject", "options", "params", "assigned_users", "created_at", "handoff"):
            assert item[name] == expected[item["task_instance"]["id"]][name]


async def test_inbox_pages_are_oldest_first(api: Api, dag_id: str) -> None:
    """Answering the requests of one page does not make the cursor skip any."""
    for number, age in enumerate((100, 400, 300, 200)):
        ask(dag_id, f"task{number}", people=["bob"] if number == 2 else [], age=age)
    path = f"/handoff/v1/inbox?dag_id={dag_id}&limit=1"

    async def tasks(path: str) -> str:
        return "".join(
            item["task_instance"]["task_id"][-1] for item in await follow(api, path, "hitl_details")
        )

    assert (await tasks(path), await tasks(f"{path}&mine=true")) == ("1230", "130")
    cursor = (await api.call("GET", path)).json()["next_cursor"]
    assert (await api.approve(dag_id, "task1")).status_code == 200
    assert await tasks(f"{path}&cursor={cursor}") == "230"


async def test_audit_cursor_and_offset_agree(api: Api, dag_id: str) -> None:
    """Older clients still page by offset."""
    for number in range(5):
        ask(dag_id, f"task{number}")
        path = f"/handoff/v1/dags/{dag_id}/runs/run/answer/task{number}"
        (await api.call("POST", path, json={"options": ["Approve"]})).raise_for_status()
    path = f"/handoff/v1/audit?dag_id={dag_id}&limit=2"
    found = await follow(api, path, "entries")
    assert [entry["task_id"] for entry in found] == [f"task{n}" for n in range(5)]
    assert (await api.call("GET", f"{path}&offset=2")).json()["entries"] == found[2:4]
    everything = await follow(api, "/handoff/v1/audit?limit=2", "entries")
    assert [entry for entry in everything if entry["dag_id"] == dag_id] == found


@pytest.mark.parametrize("where", ["inbox", "history"])
async def test_capped_count_does_not_limit_paging(
    api: Api, dag_id: str, where: str, monkeypatch: Any
) -> None:
    """The cap grows with the page number."""
    monkeypatch.setattr({"inbox": inbox, "history": history}[where], "MAX_COUNT", 3)
    for number in range(5):
        ask(dag_id, f"task{number}")
        if where == "history":
            path = f"/handoff/v1/dags/{dag_id}/runs/run/answer/task{number}"
            (await api.call("POST", path, json={"options": ["Approve"]})).raise_for_status()
    for page, total in ((1, "3+"), (2, "4+"), (3, "5")):
        shown = await api.call("GET", f"/handoff/{where}?dag={dag_id}&per_page=2&page={page}", cookie=True)
        assert f" of {total}<" in shown.text
        assert ('rel="next"' in shown.text) is (page < 3)


@pytest.fixture
def loaded(monkeypatch: Any) -> set[str]:
    """The tasks whose whole requests the lists have loaded."""
    task_ids, parse_record = set(), store.parse_request_record

    def note_record(row: Any) -> Any:
        task_ids.add(row.task_id)
        return parse_record(row)

    monkeypatch.setattr(store, "parse_request_record", note_record)
    return task_ids


async def test_a_list_counts_to_100_and_loads_no_more(api: Api, dag_id: str, loaded: set[str]) -> None:
    """Neither the user's own approvals nor the requests after the count are loaded."""
    vote = Vote(chosen_options=("Approve",), respondent="alice")
    ask(dag_id, "approved", policy=Rules(required_approvals=2), votes=(vote,), age=2000)
    for number in range(103):
        ask(dag_id, f"task{number}", age=1000 - number)
    for path, text in [("inbox", "of 100+<"), ("badge.svg", "100+ waiting"), ("next", "")]:
        assert text in (await api.call("GET", f"/handoff/{path}", user="alice", cookie=True)).text
    assert loaded == {f"task{number}" for number in range(101)}
    assert await subjects(api, dag_id, user="alice", page=5) == ["task100", "task101", "task102"]


@pytest.mark.parametrize(
    ("assignees", "title", "full_reads"),
    [("a" * 9, "2+", 0), ("b" * 8 + "aa", "2", 1), ("ab" * 2 + "b" * 5, "2", 1), ("aaa", "2+", 1)],
)
async def test_the_badge_reads_all_keys_only_if_a_sample_cannot_tell(
    api: Api, dag_id: str, monkeypatch: Any, assignees: str, title: str, full_reads: int
) -> None:
    """Each letter is a request for alice or for bob."""
    monkeypatch.setattr(inbox, "MAX_COUNT", 2)
    monkeypatch.setattr(store, "read_keys", read_keys := mock.Mock(wraps=store.read_keys))
    for number, letter in enumerate(assignees):
        ask(dag_id, f"task{number}", people=["alice" if letter == "a" else "bob"])
    assert (
        f">{title} waiting" in (await api.call("GET", "/handoff/badge.svg", user="alice", cookie=True)).text
    )
    assert sum(call.args[0].ti_ids is None for call in read_keys.call_args_list) == full_reads


async def test_a_poll_notices_that_the_count_is_capped(api: Api, dag_id: str, monkeypatch: Any) -> None:
    """The page then needs a link to the next one."""
    monkeypatch.setattr(inbox, "MAX_COUNT", 1)
    ask(dag_id, "first", age=100)
    path = "/handoff/inbox?per_page=1"
    version = re.search('data-version="([^"]+)"', (await api.call("GET", path, cookie=True)).text)[1]
    ask(dag_id, "second")
    assert (
        "of 1+<" in (await api.call("GET", path, cookie=True, headers={"Handoff-List-Version": version})).text
    )


async def test_only_dags_with_pending_requests_are_authorized(
    api: Api, dag_id: str, monkeypatch: Any
) -> None:
    """With Keycloak, each check is an HTTP request."""
    ask(dag_id, "pending")
    checked = set()

    def authorize(_: Any, details: Any = None, **call: Any) -> bool:
        checked.add(details and details.id)
        return True

    monkeypatch.setattr(type(get_auth_manager()), "is_authorized_dag", authorize)
    rows.add_dag(f"{dag_id}_idle")
    assert await subjects(api, dag_id) == ["pending"]
    assert checked - {None} == {dag_id}


@pytest.fixture
def remote(api: Api, monkeypatch: Any) -> Any:
    """Make the auth manager look like Keycloak's, and return its check for a Dag."""
    manager, check = type(get_auth_manager()), mock.Mock(return_value=True)
    monkeypatch.setattr(manager, "filter_authorized_dag_ids", mock.Mock())
    monkeypatch.setattr(manager, "is_authorized_dag", check)
    monkeypatch.setattr(permissions, "CACHE_SECONDS", 10**12)
    permissions._get_grant_cache.cache_clear()
    return check


async def test_remote_checks_are_concurrent_and_cached(api: Api, dag_id: str, remote: Any) -> None:
    """No call returns until the calls for all Dags have started."""
    names = [f"{dag_id}_{number}" for number in range(permissions.CONCURRENT_CALLS)]
    for name in names:
        rows.add_dag(name)
        rows.add_run(name, "run")
        ask(name, "pending")
    barrier = threading.Barrier(len(names), timeout=30)
    remote.side_effect = lambda **_: barrier.wait() >= 0
    assert f" of {len(names)}<" in (await api.call("GET", "/handoff/inbox", cookie=True)).text
    remote.side_effect, remote.return_value = None, False
    assert len(await subjects(api, names[0])) == 1
    assert await subjects(api, names[0], user="alice") == []
    permissions._get_grant_cache.cache_clear()
    assert await subjects(api, names[0]) == []


async def test_failure_of_the_auth_manager_is_not_an_empty_inbox(
    api: Api, dag_id: str, remote: Any, monkeypatch: Any
) -> None:
    """Keycloak's auth manager denies everything after a session has ended, and raises on other errors."""
    ask(dag_id, "pending")
    remote.return_value = False
    monkeypatch.setattr("airflow_handoff._airflow.accounts.is_session_expired", lambda user: True)
    assert (await api.call("GET", "/handoff/inbox", cookie=True)).status_code == 401
    remote.side_effect = ConnectionError
    page = await api.call("GET", "/handoff/inbox", cookie=True)
    assert (page.status_code, "permissions could not be checked" in page.text) == (503, True)


async def test_lists_need_task_access_since_3_4_1(api: Api, dag_id: str, monkeypatch: Any) -> None:
    """Lists follow the same rule as Airflow's own endpoint."""
    ask(dag_id, "pending")

    def authorize(_: Any, access_entity: Any = None, details: Any = None, **call: Any) -> bool:
        return not (details and access_entity and access_entity.name == "TASK_INSTANCE")

    monkeypatch.setattr(apiserver, "HITL_READ_NEEDS_TASK_ACCESS", True)
    monkeypatch.setattr(type(get_auth_manager()), "is_authorized_dag", authorize)
    assert await subjects(api, dag_id) == await subjects(api, dag_id, view="all") == []
    assert await follow(api, "/handoff/v1/pending?limit=100", "hitl_details") == []
