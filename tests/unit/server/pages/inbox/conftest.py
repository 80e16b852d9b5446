"""Fixtures of the tests of the lists."""

from __future__ import annotations

import pytest


@pytest.fixture
def team(api, monkeypatch):
    """A tab for each user who shares the queue."""
    from tests.unit.server.pages.inbox.queues import TEAM, Tab

    # A busy machine must not look like a lock.
    monkeypatch.setattr("airflow_handoff._store.reservations.MAX_WAIT_SECONDS", 60)
    return [Tab(api, user) for user in TEAM]
