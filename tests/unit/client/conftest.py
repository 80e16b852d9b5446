"""Fixtures for the tests of the CLI."""

from __future__ import annotations

import functools
from pathlib import Path

import httpx
import pytest
from tests.unit.client.scripted_server import ScriptedServer, detail

from airflow_handoff.client.client import HandoffClient


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> ScriptedServer:
    """Put a scripted server in the place of every connection that a command opens."""
    scripted = ScriptedServer(detail())
    monkeypatch.setenv("HANDOFF_URL", "http://airflow.test")
    monkeypatch.setenv("HANDOFF_TOKEN", "token")
    monkeypatch.setenv("HANDOFF_PROFILES", str(tmp_path / "profiles.yaml"))
    transport = httpx.MockTransport(scripted)
    for module in ("cli", "login"):
        client = functools.partial(HandoffClient, transport=transport)
        monkeypatch.setattr(f"airflow_handoff.client.{module}.HandoffClient", client)
    return scripted
