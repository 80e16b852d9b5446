"""An in-process API server with its own SQLite database."""

from __future__ import annotations

import secrets
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

import httpx
import uuid6
from airflow import settings

ROOT_PATH = "/airflow/prod"
USERS = {"admin": "admin", "alice": "user", "bob": "user", "viewer": "viewer"}
_SETTINGS = {
    ("core", "simple_auth_manager_users"): ",".join(f"{name}:{role}" for name, role in USERS.items()),
    ("core", "load_examples"): "False",
    ("api", "base_url"): f"http://airflow.example{ROOT_PATH}",
    ("api_auth", "jwt_secret"): secrets.token_hex(32),
    ("handoff", "settle_seconds"): "0.3",
}


class Api:
    """The application and who may use it.

    :param app: Airflow's, with our plugin loaded as in an api-server.
    """

    def __init__(self, app: Any, tokens: dict[str, str]) -> None:
        self.app = app
        self._tokens = tokens

    def headers(self, user: str | None, cookie: bool = False) -> dict[str, str]:
        """Return the credentials of a user."""
        if user is None:
            return {}
        token = self._tokens[user]
        return {"cookie": f"_token={token}"} if cookie else {"authorization": f"Bearer {token}"}

    async def call(
        self, method: str, path: str, *, user: str | None = "admin", cookie: bool = False, **rest: Any
    ) -> httpx.Response:
        """Send one request."""
        headers = {**self.headers(user, cookie), **rest.pop("headers", {})}
        transport = httpx.ASGITransport(self.app)
        async with httpx.AsyncClient(transport=transport, base_url="http://airflow.example", timeout=60) as c:
            return await c.request(method, ROOT_PATH + path, headers=headers, **rest)

    @staticmethod
    def ours() -> httpx.AsyncClient:
        """Return a client of our routes alone: what Airflow puts around them takes as long again."""
        from airflow_handoff.server import plugin

        routes = httpx.ASGITransport(plugin.routes, root_path=f"{ROOT_PATH}/handoff")
        base = f"http://airflow.example{ROOT_PATH}/handoff"
        return httpx.AsyncClient(transport=routes, base_url=base, timeout=60)

    async def patch(
        self, dag_id: str, task_id: str, options: Any, params: Any = None, **rest: Any
    ) -> httpx.Response:
        """Answer through Airflow's own route, as its page does."""
        payload = {"chosen_options": options, "params_input": params or {}, **rest.pop("more", {})}
        index, region = rest.pop("map_index", -1), rest.pop("region", None)
        path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/{task_id}/{index}/hitlDetails"
        return await self.call("PATCH", path, json=payload, params=region.query if region else {}, **rest)

    async def approve(
        self, dag_id: str, key: str, approved: bool = True, query: str = "", **body: Any
    ) -> httpx.Response:
        """Answer through the approve route."""
        user = body.pop("user", "admin")
        path = f"/handoff/v1/dags/{dag_id}/runs/run/approve/{key}{query}"
        return await self.call("POST", path, json={"approved": approved, **body}, user=user)


def environment(folder: Path) -> dict[str, str]:
    """Return the environment of an Airflow whose files lie in *folder*."""
    changed = {
        **_SETTINGS,
        ("database", "sql_alchemy_conn"): f"sqlite:///{folder / 'airflow.db'}",
        ("core", "simple_auth_manager_passwords_file"): str(folder / "passwords.json"),
        ("core", "plugins_folder"): str(folder / "plugins"),
    }
    return {f"AIRFLOW__{section.upper()}__{key.upper()}": value for (section, key), value in changed.items()}


@contextmanager
def running(env: Mapping[str, str], build: Callable[[], Api]) -> Iterator[tuple[Api, Mapping[str, str]]]:
    """Yield what *build* makes in the environment *env*, and that environment."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in env.items():
            patch.setenv(name, value)
        connect()
        from airflow_handoff.server.services.answers.answer import AnswerService

        AnswerService.from_settings.cache_clear()  # Another test may have used other settings.
        app = build()
    try:
        yield app, env
    finally:
        settings.dispose_orm()
    connect()


@pytest.fixture(scope="session")
def built(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Api, Mapping[str, str]]]:
    """Airflow's application and the environment that it was built in."""
    with running(environment(tmp_path_factory.mktemp("airflow")), build) as found:
        yield found


@pytest.fixture
def api(built: tuple[Api, Mapping[str, str]], monkeypatch: pytest.MonkeyPatch) -> Api:
    """Airflow's application, with its environment set and nothing left over from earlier tests."""
    from airflow_handoff.server.limits import RateLimiter
    from airflow_handoff.server.pages import link
    from airflow_handoff.server.services.lists import inbox

    app, env = built
    for name, value in env.items():
        monkeypatch.setenv(name, value)
    empty_database()
    inbox._count_cache.clear()
    monkeypatch.setattr(link, "_INVALID_TOKEN_LIMITER", RateLimiter())
    return app


def empty_database() -> None:
    """Delete all rows except FAB's users and roles."""
    with closing(sqlite3.connect(settings.engine.url.database, timeout=60)) as database, database:
        database.execute("PRAGMA synchronous = OFF")
        tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'ab_*'"
        for (table,) in database.execute(tables).fetchall():
            database.execute(f'DELETE FROM "{table}"')


@pytest.fixture
def locks_in_turn(api: Api, monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each lock of a request's row that was asked for: whether it was in a turn of the answer service."""
    from airflow_handoff._store import answers
    from airflow_handoff.server.services.answers.answer import AnswerService

    turn: Any = AnswerService.from_settings().write_limiter
    lock, in_turn = answers._lock_task, list[bool]()

    def watched(*arguments: Any) -> Any:
        in_turn.append(any(place.locked() for place in turn._semaphores.values()))
        return lock(*arguments)

    monkeypatch.setattr(answers, "_lock_task", watched)
    return in_turn


def connect() -> None:
    """Let Airflow's models speak with the database that the environment names."""
    settings.configure_vars()
    settings.dispose_orm()
    settings.configure_orm()


def build() -> Api:
    """Create the tables, and the application with a token for each user."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser

    app, manager = create_app()
    users = {name: SimpleAuthManagerUser(username=name, role=role) for name, role in USERS.items()}
    return Api(app, {name: manager.generate_jwt(user) for name, user in users.items()})


def create_app() -> tuple[Any, Any]:
    """Create the tables and Airflow's application; return it with its auth manager."""
    from airflow.api_fastapi import app as airflow_app
    from airflow.models import import_all_models
    from airflow.models.base import Base

    import_all_models()
    Base.metadata.create_all(settings.engine)
    airflow_app.API_ROOT_PATH = f"{ROOT_PATH}/"
    return airflow_app.create_app(apps="core"), airflow_app.get_auth_manager()


@pytest.fixture
def dag_id(request: pytest.FixtureRequest, api: Api) -> str:
    """A Dag of this test's own with a run named ``run``."""
    from dev import rows

    name = "".join(char if char.isalnum() else "_" for char in request.node.name)[:80] + secrets.token_hex(3)
    rows.add_dag(name)
    rows.add_run(name, "run")
    return name


@pytest.fixture(autouse=True)
def _current_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    """An attempt's ID has its time, and never decreases, even after a test has traveled to the future."""
    monkeypatch.setattr(uuid6, "_last_v7_timestamp", None)
