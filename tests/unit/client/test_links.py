"""`handoff links revoke`, against a scripted server."""

from __future__ import annotations

import json

import httpx
from tests.unit.client.commands import run
from tests.unit.client.scripted_server import ScriptedServer

PATH = "/handoff/v1/links/end"


def test_revoke(server: ScriptedServer) -> None:
    """The output names the user and the number of pending requests. A denied call exits with 3."""
    ended = {"person": "carol", "ended_at": "2026-12-24T09:00:00Z", "open_requests": 2}
    refused = httpx.Response(403, json={"detail": "Only carol, or somebody who may edit Variables, can."})
    server.script("POST", PATH, httpx.Response(200, json=ended), httpx.Response(200, json=ended), refused)
    result = run("links", "revoke", "carol")
    assert "carol: 2" in result.output
    assert json.loads(server.calls[-1].content) == {"person": "carol"}
    assert json.loads(run("links", "revoke", "carol", "--json").output) == ended
    denied = run("links", "revoke", "carol")
    assert (denied.exit_code, "edit Variables" in denied.output) == (3, True)
    assert "handoff links revoke carol" in run("links", "revoke", "--help").output
