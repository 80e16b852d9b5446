"""Fixtures for the page of a table."""

from __future__ import annotations

import pytest
from dev.harness import mock_supervisor
from tests.unit.results.approvals import Approval
from tests.unit.server.journeys import Journey, Server


@pytest.fixture
def open_request(api, tmp_path, monkeypatch):
    """A function that takes a result and the arguments of ``@task.approval``, and opens its request."""
    monkeypatch.setenv("AIRFLOW__API__SECRET_KEY", "the-secret-of-the-api-server")
    server = Server(api, tmp_path)
    with mock_supervisor() as driver:
        yield lambda *args, **kwargs: Journey(server, Approval(driver, *args, **kwargs))
