"""Where the server and the token come from."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from airflow_handoff.client.errors import InvalidUse
from airflow_handoff.client.profile import (
    Connection,
    extract_user_id,
    get_profiles_path,
    read_profiles,
    resolve_connection,
    write_profile,
)
from airflow_handoff.client.reference import RequestRef


@pytest.fixture
def home(tmp_path: Path) -> dict[str, str]:
    """Return an environment whose profile file is in a fresh folder."""
    return {"HANDOFF_PROFILES": str(tmp_path / "deep" / "profiles.yaml")}


def test_options_win_over_the_environment_over_the_profile(home: dict[str, str]) -> None:
    """Each source is asked in turn, for the address and for the token."""
    write_profile(get_profiles_path(home), "default", Connection("http://c", "token-c"))
    assert resolve_connection(environ=home) == Connection("http://c", "token-c")
    loud = {**home, "HANDOFF_URL": "http://b/", "HANDOFF_TOKEN": "token-b"}
    assert resolve_connection(environ=loud) == Connection("http://b", "token-b")
    assert resolve_connection("http://a", "token-a", environ=loud) == Connection("http://a", "token-a")


def test_a_stored_token_is_not_sent_to_another_server(home: dict[str, str]) -> None:
    """Overriding the URL disables the profile's token."""
    write_profile(get_profiles_path(home), "default", Connection("http://c", "token-c"))
    with pytest.raises(InvalidUse, match="token for http://elsewhere"):
        resolve_connection("http://elsewhere", environ=home)


def test_world_readable_profile_error(home: dict[str, str]) -> None:
    """The error includes the command that fixes it."""
    path = get_profiles_path(home)
    write_profile(path, "default", Connection("http://c", "token-c"))
    assert path.stat().st_mode & 0o077 == 0
    path.chmod(0o644)
    with pytest.raises(InvalidUse, match="chmod 600"):
        resolve_connection(environ=home)


def test_profiles_are_kept_side_by_side(home: dict[str, str]) -> None:
    """Writing one keeps the others; an unknown one is named with those that exist."""
    path = get_profiles_path(home)
    write_profile(path, "prod", Connection("http://p", "1"))
    write_profile(path, "test", Connection("http://t", "2"))
    path.write_text(path.read_text(), encoding="utf-16")  # as PowerShell saves it
    assert sorted(read_profiles(path)) == ["prod", "test"]
    assert resolve_connection(profile="prod", environ=home).url == "http://p"
    with pytest.raises(InvalidUse, match="prod, test"):
        resolve_connection(profile="stage", environ=home)


@pytest.mark.parametrize("text", ["- a\n", "a: b\n", "a: [\n", "a: {url: 5}\n"])
def test_malformed_profile_error(home: dict[str, str], text: str) -> None:
    """Covers lists, scalars and invalid YAML."""
    path = get_profiles_path(home)
    write_profile(path, "x", Connection("http://p", "1"))
    path.write_text(text)
    with pytest.raises(InvalidUse, match=r"profiles\.yaml"):
        resolve_connection(environ=home)


def test_invalid_profile_path_error(home: dict[str, str], tmp_path: Path) -> None:
    """Covers reading a directory and writing under a file."""
    folder = tmp_path / "folder"
    folder.mkdir(mode=0o700)
    with pytest.raises(InvalidUse, match="cannot be read"):
        resolve_connection(environ={**home, "HANDOFF_PROFILES": str(folder)})
    (tmp_path / "file").write_text("")
    with pytest.raises(InvalidUse, match="cannot be"):
        write_profile(tmp_path / "file" / "profiles.yaml", "x", Connection("http://p", "1"))


def test_a_connection_does_not_print_its_token() -> None:
    """The repr is safe to log."""
    assert "hush" not in repr(Connection("http://c", "hush"))


def test_the_bearer_is_read_from_the_token() -> None:
    """The claim is enough for a filter; a token without it asks for --user."""
    claims = base64.urlsafe_b64encode(json.dumps({"sub": "ada"}).encode()).decode().rstrip("=")
    assert extract_user_id(f"head.{claims}.signature") == "ada"
    for opaque in ("opaque", "a.b.c", "a.W10.c"):
        with pytest.raises(InvalidUse, match="--user"):
            extract_user_id(opaque)


@pytest.mark.parametrize("text", ["d/r/t", "d/manual__2026-01-01T00:00:00+00:00/g.t/3"])
def test_reference_round_trips(text: str) -> None:
    """Parsing and printing are inverse."""
    assert str(RequestRef.parse(text)) == text


@pytest.mark.parametrize("text", ["", "d/r", "d//t", "d/r/t/x", "d/r/t/1/2"])
def test_malformed_reference_error(text: str) -> None:
    """The error shows the expected format."""
    with pytest.raises(InvalidUse, match=r"map.index"):
        RequestRef.parse(text)


def test_explicit_profile_overrides_environment(tmp_path: Path) -> None:
    """Otherwise, `--profile prod` could use another server."""
    path = tmp_path / "profiles.yaml"
    write_profile(path, "prod", Connection("http://prod.test", "p"))
    environ = {"HANDOFF_PROFILES": str(path), "HANDOFF_URL": "http://dev.test", "HANDOFF_TOKEN": "d"}
    assert resolve_connection(profile="prod", environ=environ).url == "http://prod.test"
    assert resolve_connection(environ=environ).url == "http://dev.test"
    with pytest.raises(InvalidUse, match="'other'"):
        resolve_connection(profile="other", environ=environ)
