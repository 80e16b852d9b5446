"""Fixtures for the tests that run against a deployment in this process."""

from __future__ import annotations

import os

import pytest
from tests.model.databases import database

pytest.importorskip("airflow.providers.fab", reason="requires an environment with the FAB auth manager")


@pytest.fixture(scope="session")
def database_url(tmp_path_factory):
    """An empty database of the kind that ``HANDOFF_DATABASE`` names (default: SQLite)."""
    with database(os.environ.get("HANDOFF_DATABASE"), tmp_path_factory.mktemp("deployment")) as url:
        yield url


@pytest.fixture(scope="session")
def airflow(database_url):
    """The deployment. Each test uses its own Dag."""
    from dev.deployment import start

    with start(database_url) as deployment:
        yield deployment


@pytest.fixture(autouse=True)
def restored_accounts(request):
    """Keep a test's delegations and changes to accounts from reaching the next test."""
    airflow = request.getfixturevalue("airflow") if "airflow" in request.fixturenames else None
    yield
    if airflow:
        airflow.restore_users()
        airflow.delete_delegations()


@pytest.fixture
def separate_execution_api(airflow, monkeypatch):
    """Let workers bypass the plugin, which ``airflow api-server --apps execution`` does not load."""
    from starlette.testclient import TestClient

    monkeypatch.setattr(airflow, "execution_api", TestClient(airflow.client.app.router))
    airflow.execution_api.app_state.update(airflow.client.app_state)
    airflow.execution_api.portal = airflow.client.portal
