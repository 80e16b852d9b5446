"""Logging in and staying logged in on a server that uses single sign-on."""

from __future__ import annotations

import base64

import httpx
import pytest
from tests.unit.client.commands import run

from airflow_handoff.client.profile import (
    Connection,
    extract_user_id,
    get_profiles_path,
    resolve_connection,
    write_profile,
)

PENDING = "/handoff/v1/pending"
EXPIRED = httpx.Response(403, json={"detail": "Forbidden"})
EMPTY = httpx.Response(200, json={"hitl_details": []})


@pytest.fixture
def sso(server, monkeypatch, tmp_path):
    """A server, and a profile whose token command prints the file ``token``."""
    monkeypatch.delenv("HANDOFF_TOKEN")
    server.script("GET", "/api/v2/dags", httpx.Response(200, json={}))
    (tmp_path / "token").write_text("first\n")
    assert run("login", "--token-command", f"cat '{tmp_path}/token'").exit_code == 0
    (tmp_path / "token").write_text("second\n")
    server.calls.clear()
    return server


def tokens(sso):
    """Return the token of each call."""
    return [call.headers["authorization"].split()[1] for call in sso.calls]


@pytest.mark.parametrize(("retried", "code"), [(EMPTY, 0), (EXPIRED, 3)])
def test_expired_token_is_refreshed_once(sso, retried, code):
    """The new token is saved, and a second denial suggests logging in."""
    sso.script("GET", "/handoff/v1/inbox", EXPIRED, retried)
    result = run("pending")
    assert (result.exit_code, tokens(sso), resolve_connection().token) == (
        code,
        ["first", "second"],
        "second",
    )
    assert ("handoff login" in result.stderr) == bool(code)


def test_explicit_token_is_not_replaced(sso):
    """The command must not switch to the profile's user."""
    sso.script("GET", "/handoff/v1/inbox", EXPIRED, EMPTY)
    assert (run("pending", "--token", "other").exit_code, tokens(sso)) == (3, ["other"])


@pytest.mark.parametrize(("url", "token"), [("http://airflow.test", "new"), ("http://other.test", None)])
def test_running_command_picks_up_a_new_login_to_the_same_server(sso, url, token):
    """Another server's token is never used."""
    connection = resolve_connection()
    write_profile(get_profiles_path(), "default", Connection(url, "new"))
    assert connection.refresh_token() == token


def test_token_from_stdin_is_verified_before_it_is_saved(sso):
    """An invalid token leaves the profile unchanged."""
    assert run("login", "--token-stdin", stdin="pasted\n").exit_code == 0
    sso.script("GET", "/api/v2/dags", EXPIRED)
    assert run("login", "--token-stdin", stdin="wrong\n").exit_code == 3
    assert resolve_connection().token == "pasted"


@pytest.mark.parametrize("command", ["false", "/no/such/program", "echo a secret", "'", " "])
def test_failing_token_command(sso, command):
    """The error does not repeat the command's output."""
    result = run("login", "--token-command", command)
    assert (result.exit_code, "secret" in result.output, resolve_connection().token) == (3, False, "first")


@pytest.mark.parametrize("status", [401, 404, 405])
def test_failed_password_login_explains_the_alternatives(sso, status):
    """Auth managers report unsupported password logins in different ways."""
    sso.script("POST", "/auth/token", httpx.Response(status, json={"detail": "No"}))
    assert "--token-stdin" in run("login", "--username", "ada", "--password-stdin", stdin="x\n").stderr


def test_user_id_in_a_keycloak_token():
    """The Keycloak auth manager does not use the ``sub`` claim."""
    assert extract_user_id("e30." + base64.urlsafe_b64encode(b'{"user_id": "7"}').decode() + ".x") == "7"
