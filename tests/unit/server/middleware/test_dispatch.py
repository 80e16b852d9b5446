"""The middleware's pass-through behavior and overhead."""

from __future__ import annotations

import subprocess
import sys

import pytest

from airflow_handoff.server.middleware import dispatch as guard_module
from airflow_handoff.server.middleware.dispatch import VALIDATED_KEY, HandoffMiddleware

PATCH = "/api/v2/dags/d/dagRuns/r/taskInstances/t/-1/hitlDetails"


class Recorder:
    """An application that keeps the request that it received and echoes the body in chunks."""

    def __init__(self) -> None:
        self.calls: list[tuple] = []

    async def __call__(self, scope, receive, send):
        """Answer."""
        self.calls.append((scope, receive, send))
        if scope["type"] != "http":
            return
        message = await receive()
        await send(
            {"type": "http.response.start", "status": 207, "headers": [(b"x-a", b"1"), (b"x-a", b"2")]}
        )
        await send({"type": "http.response.body", "body": message["body"], "more_body": True})
        await send({"type": "http.response.body", "body": b"\x00end"})


def _scope(method: str, path: str, **rest) -> dict:
    return {"type": "http", "method": method, "path": path, "root_path": "", "headers": [], **rest}


async def _receive() -> dict:
    return {"type": "http.request", "body": b"\xff\x00raw", "more_body": False}


async def _run(app, scope) -> list[dict]:
    sent: list[dict] = []

    async def send(message):
        sent.append(message)

    await app(scope, _receive, send)
    return sent


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/api/v2/dags"),
        ("GET", PATCH),
        ("POST", PATCH),
        ("PATCH", "/api/v2/dags/d"),
        ("PATCH", PATCH + "/"),
        ("PATCH", "/api/v2/dags/d/dagRuns/r/taskInstances/t/x/hitlDetails"),
        ("GET", "/execution/hitlDetails/1"),
        ("PATCH", "/execution/hitlDetails/1"),
    ],
)
async def test_everything_else_passes_byte_for_byte(method, path):
    """The application receives the original ASGI scope, channels and messages."""
    bare, behind = Recorder(), Recorder()
    guard = HandoffMiddleware(behind)
    guard._on = True
    scope = _scope(method, path)
    kept = dict(scope)
    assert await _run(guard, scope) == await _run(bare, scope)
    assert behind.calls[0][0] is scope
    assert behind.calls[0][1] is _receive
    assert scope == kept


@pytest.mark.asyncio
async def test_websockets_and_lifespan_pass():
    """These ASGI scopes have no HTTP method, and cannot contain an answer."""
    behind = Recorder()
    for kind in ("websocket", "lifespan"):
        await HandoffMiddleware(behind)({"type": kind}, _receive, None)
    assert [call[0]["type"] for call in behind.calls] == ["websocket", "lifespan"]


@pytest.mark.asyncio
async def test_other_tasks_pass_unchanged(monkeypatch):
    """The middleware only looks up the task."""

    async def not_ours(place):
        assert place == ("d", "r", "t", -1, None)
        return False

    monkeypatch.setattr(guard_module, "_is_handoff_request", not_ours)
    behind = Recorder()
    guard = HandoffMiddleware(behind)
    guard._on = True
    scope = _scope("PATCH", PATCH)
    await _run(guard, scope)
    assert behind.calls[0][0] is scope
    assert behind.calls[0][1] is _receive


@pytest.mark.asyncio
@pytest.mark.parametrize("reason", ["judged", "off"])
async def test_validated_calls_and_disabled_guard_skip_lookup(monkeypatch, reason):
    """Recursion is prevented by a scope flag, which no client can set."""

    async def looked(place):
        raise AssertionError("nothing to look up")

    monkeypatch.setattr(guard_module, "_is_handoff_request", looked)
    behind = Recorder()
    guard = HandoffMiddleware(behind)
    monkeypatch.setenv("AIRFLOW__HANDOFF__GUARD_AIRFLOW_API", str(reason != "off"))
    await _run(guard, _scope("PATCH", PATCH, **({VALIDATED_KEY: True} if reason == "judged" else {})))
    assert len(behind.calls) == 1


@pytest.mark.asyncio
@pytest.mark.parametrize("path", ["/handoff/link", "/handoff/link/", "/handoff/link/file"])
async def test_link_token_is_hidden_from_access_log(path):
    """The log reads the query string from the server's scope."""
    scope = _scope("GET", path, query_string=b"token=secret")
    await _run(HandoffMiddleware(Recorder()), scope)
    assert scope["query_string"] == b""


@pytest.mark.asyncio
async def test_a_header_does_not_open_the_guard(monkeypatch):
    """A client cannot mark its request as validated."""
    looked = []

    async def look(place):
        looked.append(place)
        return False

    monkeypatch.setattr(guard_module, "_is_handoff_request", look)
    guard = HandoffMiddleware(Recorder())
    guard._on = True
    await _run(guard, _scope("PATCH", PATCH) | {"headers": [(VALIDATED_KEY.encode(), b"1")]})
    assert looked


@pytest.mark.asyncio
async def test_unreadable_request_returns_503(monkeypatch):
    """An unvalidated answer could fail the task."""

    async def broken(place):
        raise RuntimeError("no database")

    monkeypatch.setattr(guard_module, "_is_handoff_request", broken)
    behind = Recorder()
    guard = HandoffMiddleware(behind)
    guard._on = True
    sent = await _run(guard, _scope("PATCH", PATCH))
    assert sent[0]["status"] == 503
    assert not behind.calls


@pytest.mark.parametrize(
    ("root", "path", "expected"),
    [
        ("", "/api/v2/x", "/api/v2/x"),
        ("/airflow/prod", "/airflow/prod/api/v2/x", "/api/v2/x"),
        ("/airflow/prod", "/api/v2/x", "/api/v2/x"),
        ("/airflow", "/airflowish/x", "/airflowish/x"),
    ],
)
def test_base_path_is_stripped(root, path, expected):
    """A proxy may already have stripped it."""
    assert guard_module._get_relative_path({"path": path, "root_path": root}) == expected


@pytest.mark.slow
def test_loading_the_plugin_imports_nothing_heavy():
    """Every Airflow process loads the plugin. Workers and schedulers have imported Jinja before that."""
    code = (
        "import airflow.plugins_manager, jinja2, sys; before = set(sys.modules); "
        "import airflow_handoff.server.plugin; "
        "print(*sorted(m for m in set(sys.modules) - before))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    loaded = set(done.stdout.splitlines()[-1].split())
    assert {
        m for m in loaded if not m.startswith("airflow_handoff") and not m.endswith(".listeners")
    } == set()
    ours = {m.removeprefix("airflow_handoff.server") for m in loaded if m.startswith("airflow_handoff.")}
    small_modules = ("_schema", "_schema.keys", "_airflow", "_airflow.routes", "compat", "compat.executors")
    small_modules += ("_preloading",)
    assert ours - {f"airflow_handoff.{name}" for name in small_modules} <= {
        "",
        ".plugin",
        ".scope",
        ".middleware",
        ".middleware.dispatch",
    }


@pytest.mark.asyncio
async def test_middleware_overhead():
    """The median for unrelated requests is below 0.2 ms."""
    import statistics
    import time

    async def nothing(scope=None, receive=None, send=None):
        pass

    target = HandoffMiddleware(nothing)
    scope = {"type": "http", "method": "GET", "path": "/api/v2/dags", "root_path": "", "headers": []}
    times = []
    for _ in range(2_000):
        start = time.perf_counter()
        await target(scope, nothing, nothing)
        times.append(time.perf_counter() - start)
    assert statistics.median(times) < 0.0002
