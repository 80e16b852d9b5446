"""Delegation, reassignment and vote output in the CLI."""

from __future__ import annotations

import json
from collections.abc import Iterator

import httpx
import pytest
from tests.unit.client.commands import ANSWER, run
from tests.unit.client.scripted_server import ScriptedServer, detail

PATH = "/handoff/v1/delegations"
ONE = {"from": "ada", "to": "bob", "until": "2026-12-24T22:59:59Z", "by": "ada", "at": None}


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Dates are meant by the local clock."""
    import time

    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    yield
    monkeypatch.delenv("TZ")
    time.tzset()


def test_until_date_includes_the_whole_day(server: ScriptedServer) -> None:
    """The delegator defaults to the caller."""
    made = {"delegation": ONE, "open_requests": 2, "checked": False}
    server.script("POST", PATH, httpx.Response(200, json=made))
    result = run("delegate", "--to", "bob", "--until", "2026-12-24")
    assert result.exit_code == 0, result.output
    assert "ada until 2026-12-24" in result.output
    assert "--to bob --revoke" in result.stderr
    assert result.stdout.rstrip().endswith(": 2.")
    assert json.loads(server.calls[-1].content) == {"to": "bob", "until": "2026-12-24T23:59:59+00:00"}


def test_list_and_revoke_delegations(server: ScriptedServer) -> None:
    """As a table, as JSON, and one at a time."""
    listed = httpx.Response(200, json={"delegations": [ONE]})
    server.script("GET", PATH, listed, listed, httpx.Response(200, json={"delegations": []}))
    assert "bob for ada until " in run("delegate", "--list").output
    assert json.loads(run("delegate", "--list", "--json").output) == [ONE]
    assert "No active" in run("delegate", "--list").output
    server.script("POST", f"{PATH}/end", httpx.Response(200, json={"open_requests": 1}))
    ended = run("delegate", "--from", "ada", "--to", "bob", "--revoke")
    assert ended.exit_code == 0
    assert json.loads(server.calls[-1].content) == {"from": "ada", "to": "bob"}


def test_reassign(server: ScriptedServer) -> None:
    """Covers the caller, another assignee, and a mapped task in a loop."""
    path = "/handoff/v1/dags/d/runs/r/requests/ask/hand-over"
    server.script("POST", path, httpx.Response(200, json={"from": "ada", "to": "bob"}))
    taken = run("reassign", "d/r/ask/3/iteration=2", "--to", "bob", "--note", "his order")
    assert "d/r/ask/3/iteration=2 from ada to bob" in taken.output
    assert json.loads(server.calls[-1].content) == {"to": "bob", "note": "his order"}
    assert dict(server.calls[-1].url.params) == {"map_index": "3", "iteration": "2"}


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ([], "--until"),
        (["--to", "bob"], "--until"),
        (["--to", "bob", "--until", "2026-12-24", "--revoke"], "--until"),
        (["--to", "bob", "--until", "Christmas"], "expected a date or a time"),
    ],
)
def test_missing_arguments(server: ScriptedServer, arguments: list[str], words: str) -> None:
    """The command exits with 2 and sends nothing."""
    result = run("delegate", *arguments)
    assert result.exit_code == 2
    assert words in result.output
    assert not server.calls


def test_forbidden_delegation(server: ScriptedServer) -> None:
    """Exit code 3: not allowed."""
    refused = httpx.Response(403, json={"detail": "Only ada, or somebody who may edit Variables, can."})
    server.script("POST", PATH, refused)
    result = run("delegate", "--from", "ada", "--to", "bob", "--until", "2026-12-24")
    assert (result.exit_code, "Only ada" in result.output) == (3, True)


def test_show_prints_voting_progress(server: ScriptedServer) -> None:
    """It includes votes, missing approvals and the escalation level."""
    vote = {
        "by": "bob",
        "for_whom": "ada",
        "at": "2026-03-02T10:02:00Z",
        "options": ["Approve"],
        "comment": "ok",
    }
    known = {
        "votes": [vote],
        "progress": {"sentence": "1 of 2: bob for ada approved. Needs one more.", "level": 1, "levels": 2},
        "voted": "you approved for ada at 10:02 UTC; one more is needed.",
    }
    server.script(
        "GET", ANSWER, *[httpx.Response(200, json={**detail(), "handoff": known}) for _ in range(2)]
    )
    shown = run("show", "expenses/run-1/review").output
    assert "1 of 2: bob for ada approved. Needs one more." in shown
    assert "bob for ada: Approve, 2026-03-02 10:02:00 UTC" in shown
    assert "You approved for ada at 10:02 UTC; one more is needed." in shown
    assert "1 of 2" in shown
    assert json.loads(run("show", "expenses/run-1/review", "--json").output)["progress"]["levels"] == 2


@pytest.mark.parametrize(
    "command",
    [("approve", "run-1", "review", "--dag-id", "expenses"), ("answer", "expenses/run-1/review", "Approve")],
)
def test_vote_messages(server: ScriptedServer, command: tuple[str, ...]) -> None:
    """A duplicate vote prints the server's error, and a counted vote prints the progress."""
    reported = "You approved at 10:02 UTC; one more is needed."
    progress = "1 of 2: ada approved. Needs one more."
    replies = [
        httpx.Response(200, json={"chosen_options": ["Approve"], "progress": progress}),
        httpx.Response(409, json={"detail": reported}),
    ]
    server.script("POST", "/handoff/v1/dags/expenses/runs/run-1/approve/review", *replies)
    server.script("PATCH", ANSWER, *replies)
    counted = run(*command)
    assert counted.exit_code == 0, counted.output
    assert progress in counted.output
    again = run(*command)
    assert (again.exit_code, reported in again.stderr) == (5, True)
