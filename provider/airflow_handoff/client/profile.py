"""Resolve the server URL and token from options, environment variables or a profile file, in that order.

The file contains tokens, so it must be readable only by its owner.
"""

from __future__ import annotations

import json
import os
import shlex
import stat
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import yaml

from airflow_handoff._utils.text import decode_unpadded_base64
from airflow_handoff._utils.textfile import read_yaml
from airflow_handoff.client.errors import InvalidUse, NotAuthenticated

URL_VARIABLE = "HANDOFF_URL"
TOKEN_VARIABLE = "HANDOFF_TOKEN"  # noqa: S105 - the name of a variable, not a token
PROFILE_VARIABLE = "HANDOFF_PROFILE"
FILE_VARIABLE = "HANDOFF_PROFILES"


@dataclass(frozen=True)
class Connection:
    """An API server and its credentials.

    :param url: The base URL, including any path prefix, without a trailing slash.
    :param token: An Airflow API token.
    :param token_command: A command that prints a new token.
    :param source: The file and name of the profile that the token came from, if any.
    """

    url: str
    token: str
    token_command: str | None = None
    source: tuple[Path, str] | None = field(default=None, compare=False)

    def refresh_token(self) -> str | None:
        """Return a token from the profile's command, or the one that the latest login saved."""
        if self.source is None:
            return None
        path, name = self.source
        entry = read_profiles(path).get(name, {})
        if entry.get("url", "").rstrip("/") != self.url:
            return None
        command = entry.get("token_command")
        if not command:
            return entry.get("token")
        token = run_token_command(command)
        write_profile(path, name, replace(self, token=token, token_command=command))
        return token

    def __repr__(self) -> str:
        return f"Connection(url={self.url!r}, token='***')"


def run_token_command(command: str) -> str:
    """Run a command without a shell and return the token that it prints.

    :raises NotAuthenticated: If it fails. The message omits its output, which could contain credentials.
    """
    try:
        program, *arguments = shlex.split(command)
        # Under `handoff mcp`, standard input carries the protocol.
        output = subprocess.check_output(  # noqa: S603 - configured by the user
            [program, *arguments], stdin=subprocess.DEVNULL, text=True, timeout=120
        )
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        exit_code = getattr(error, "returncode", 0)
        reason = f"exit code {exit_code}" if exit_code else type(error).__name__
        raise NotAuthenticated(
            f"The token command failed ({reason}). Fix it or run `handoff login`."
        ) from None
    if len(output.split()) != 1:
        raise NotAuthenticated("The token command must print a token and nothing else.")
    return output.strip()


def get_profiles_path(environ: Mapping[str, str] = os.environ) -> Path:
    """Return the profile file: ``HANDOFF_PROFILES``, or a file in the user's configuration directory."""
    if configured_path := environ.get(FILE_VARIABLE):
        return Path(configured_path)
    config_home = environ.get("XDG_CONFIG_HOME") or Path.home() / ".config"
    return Path(config_home, "handoff", "profiles.yaml")


def read_profiles(path: Path) -> dict[str, dict[str, str]]:
    """Return all profiles, or an empty mapping if the file does not exist.

    :raises InvalidUse: If the file is malformed or other users can read it.
    """
    try:
        if stat.S_IMODE(path.stat().st_mode) & 0o077:
            problem = f"{path} contains tokens but is accessible to other users."
            raise InvalidUse(f"{problem} Run `chmod 600 {path}`.")
        document = read_yaml(path) or {}
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise InvalidUse(f"{path} cannot be read: {error.strerror}") from None
    if not isinstance(document, dict) or not all(map(_is_valid_profile, document.values())):
        raise InvalidUse(f"{path}: expected a mapping of profile names to `url` and `token` strings.")
    return document


def _is_valid_profile(value: object) -> bool:
    names = ("url", "token", "token_command")
    return isinstance(value, dict) and all(isinstance(value.get(name, ""), str) for name in names)


def write_profile(path: Path, name: str, connection: Connection) -> None:
    """Add or replace one profile, keeping the file readable by its owner alone.

    :raises InvalidUse: if the file cannot be read or written.
    """
    profiles = read_profiles(path)
    profiles[name] = {"url": connection.url, "token": connection.token}
    if connection.token_command:
        profiles[name]["token_command"] = connection.token_command
    temporary_path = path.with_name(f"{path.name}.{os.getpid()}.new")
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as stream:
            yaml.safe_dump(profiles, stream)
        temporary_path.replace(path)
    except OSError as error:
        raise InvalidUse(f"{path} cannot be written: {error.strerror}") from None


def resolve_connection(
    url: str | None = None,
    token: str | None = None,
    profile: str | None = None,
    *,
    environ: Mapping[str, str] = os.environ,
) -> Connection:
    """Resolve the server URL and token.

    :param profile: The profile name. Defaults to ``HANDOFF_PROFILE``, then ``default``.
    :raises InvalidUse: If the URL or token is missing.
    """
    profile_name = profile or environ.get(PROFILE_VARIABLE)
    if not profile:  # An explicit profile takes precedence over the environment.
        url = url or environ.get(URL_VARIABLE)
        token = token or environ.get(TOKEN_VARIABLE)
    if url and token:
        return Connection(url.rstrip("/"), token)
    path = get_profiles_path(environ)
    entry = _read_profile_for_url(path, profile_name, url)
    source = None if token else (path, profile_name or "default")
    url = url or entry.get("url")
    token = token or entry.get("token")
    if not url:
        raise InvalidUse(f"No server configured. Pass --url, set {URL_VARIABLE}, or run `handoff login`.")
    if not token:
        raise InvalidUse(f"No token for {url}. Pass --token, set {TOKEN_VARIABLE}, or run `handoff login`.")
    return Connection(url.rstrip("/"), token, source=source)


def _read_profile_for_url(path: Path, profile_name: str | None, url: str | None) -> dict[str, str]:
    """Return the named or default profile. It is empty if *url* is that of another server."""
    profiles = read_profiles(path)
    if profile_name and profile_name not in profiles:
        available = ", ".join(sorted(map(str, profiles))) or "none"
        raise InvalidUse(
            f"Profile {profile_name!r} was not found in {path}. Available profiles: {available}."
        )
    entry = profiles.get(profile_name or "default", {})
    # Never send a stored token to a different server.
    if url and entry.get("url", "").rstrip("/") != url.rstrip("/"):
        return {}
    return entry


def resolve_login_target(url: str | None, profile: str | None) -> tuple[str, str]:
    """Return the server URL and profile name for a login, with the same precedence as other commands.

    :raises InvalidUse: If no URL is given or stored.
    """
    profile_name = profile or os.environ.get(PROFILE_VARIABLE) or "default"
    if not profile:
        url = url or os.environ.get(URL_VARIABLE)
    url = url or read_profiles(get_profiles_path()).get(profile_name, {}).get("url")
    if not url:
        raise InvalidUse(f"Profile {profile_name!r} has no server URL. Pass --url.")
    return url, profile_name


def extract_user_id(token: str) -> str:
    """Return the user id (``sub``, or ``user_id`` with Keycloak) of a JSON Web Token, unverified.

    Use it only for filtering. The server performs authorization.

    :raises InvalidUse: If the token has no such claim.
    """
    try:
        payload = token.split(".")[1]
        claims = json.loads(decode_unpadded_base64(payload))
        if "sub" in claims:
            return str(claims["sub"])
        return str(claims["user_id"])
    except (IndexError, KeyError, TypeError, ValueError):
        raise InvalidUse("The token contains no user ID. Specify your user with --user.") from None
