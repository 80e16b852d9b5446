"""The health endpoint."""

from __future__ import annotations

import json

import pytest

pytestmark = pytest.mark.asyncio


async def test_admin_can_read_health(api, monkeypatch):
    """It runs the doctor's checks that need no worker."""
    broken = {"mine": {"classpath": "airflow_handoff.coordinators.JavaCordinator"}}
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps(broken))
    answer = await api.call("GET", "/handoff/v1/health")
    assert answer.status_code == 200, answer.text
    found = {one["check"]: one for one in answer.json()["findings"]}
    assert "did you mean" in found["misspelt-class"]["said"]
    assert found["misspelt-class"]["advice"]
    assert answer.json()["errors"] >= 1
    assert "connects" not in found


@pytest.mark.parametrize(("user", "status"), [("alice", 403), ("viewer", 403), (None, 401)])
async def test_health_requires_permission(api, user, status):
    """Read access to the configuration is not enough."""
    assert (await api.call("GET", "/handoff/v1/health", user=user)).status_code == status
