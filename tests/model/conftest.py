"""Fixtures for the tests that run against a deployment in this process."""

from __future__ import annotations

import gc
import os

import pytest
from tests.model.databases import database
from tests.model.terminal import connect_cli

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
        gc.freeze()  # The API server lives as long as this process.
        yield deployment


@pytest.fixture(autouse=True)
def restored_accounts(request):
    """Keep a test's delegations, revocations and changes to accounts from reaching the next test."""
    airflow = request.getfixturevalue("airflow") if "airflow" in request.fixturenames else None
    yield
    if airflow:
        airflow.restore_users()
        airflow.delete_user_settings()


@pytest.fixture
def separate_execution_api(airflow, monkeypatch):
    """Let workers bypass the plugin, which ``airflow api-server --apps execution`` does not load."""
    from starlette.testclient import TestClient

    monkeypatch.setattr(airflow, "execution_api", TestClient(airflow.client.app.router))
    airflow.execution_api.app_state.update(airflow.client.app_state)
    airflow.execution_api.portal = airflow.client.portal


def format_setting(name, value):
    """Return the line of ``webserver_config.py`` that defines a setting."""
    if isinstance(value, type):
        return f"from {value.__module__} import {value.__name__} as {name}"
    return f"{name} = {value!r}"


@pytest.fixture
def configure_fab(airflow, monkeypatch, tmp_path):
    """A function that writes ``webserver_config.py``, as if the API server had started with it."""
    from airflow.api_fastapi.app import get_auth_manager

    def configure(**settings):
        lines = ["from flask import current_app", "assert current_app.config"]
        lines += [format_setting(name, value) for name, value in settings.items()]
        path = tmp_path / "webserver_config.py"
        path.write_text("\n".join(lines))
        monkeypatch.setenv("AIRFLOW__FAB__CONFIG_FILE", str(path))
        if app := getattr(get_auth_manager(), "flask_app", None):
            for name, value in settings.items():
                monkeypatch.setitem(app.config, name, value)

    return configure


@pytest.fixture
def cli(airflow, monkeypatch):
    """Run the CLI as admin against the deployment."""
    return connect_cli(airflow, monkeypatch)


@pytest.fixture
def configure(airflow, monkeypatch):
    """Set options as if the API server had been restarted."""
    from airflow_handoff.server.middleware import dispatch

    middleware = airflow.client.app.middleware_stack
    while not isinstance(middleware, dispatch.HandoffMiddleware):
        middleware = middleware.app
    monkeypatch.setattr(middleware, "_switches", {})
    return lambda name, value: monkeypatch.setenv(f"AIRFLOW__HANDOFF__{name.upper()}", value)


@pytest.fixture
def store(tmp_path, monkeypatch):
    """A directory as ``[handoff] files_path``."""
    from tests.model.object_storage import Store

    return Store(tmp_path / "store", monkeypatch)
