"""The ``handoff login`` command."""

from __future__ import annotations

import sys

import click

from airflow_handoff.client import calls, profile
from airflow_handoff.client.cli import json_option, print_result
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import ClientError, InvalidUse

_SSO_HINT = "If this server uses single sign-on, use --token-stdin or --token-command instead of a password."


@click.command(
    epilog="""\b
Examples:
  handoff login --url http://localhost:8080 --username ada
  handoff login --url https://airflow.example.com/prod --profile prod --username ada
  handoff login --profile prod --token-stdin < token.txt
  handoff login --profile prod --token-command 'get-airflow-token --env prod'
"""
)
@click.option(
    "--url", help=f"Base URL of the API server. Defaults to the profile's.  [env: {profile.URL_VARIABLE}]"
)
@click.option("--username", help="Airflow username. Prompted for if omitted.")
@click.option("--password-stdin", is_flag=True, help="Read the password from standard input.")
@click.option("--token-stdin", is_flag=True, help="Read an Airflow API token from standard input.")
@click.option("--token-command", help="Command that prints a token. It runs again when the token expires.")
@click.option(
    "--profile",
    "name",
    help=f"Profile to save the token in. Defaults to `default`.  [env: {profile.PROFILE_VARIABLE}]",
)
@json_option
def login(
    *,
    url: str | None,
    username: str | None,
    password_stdin: bool,
    token_stdin: bool,
    token_command: str | None,
    name: str | None,
    as_json: bool,
) -> None:
    """Log in and save the token in a file that only you can read."""
    login_methods = [method for method in (username or password_stdin, token_stdin, token_command) if method]
    if len(login_methods) > 1:
        raise InvalidUse("Use only one of a username and password, --token-stdin and --token-command.")
    url, name = profile.resolve_login_target(url, name)
    if token_stdin or token_command:
        token = profile.run_token_command(token_command) if token_command else sys.stdin.readline().strip()
        if not token:
            raise InvalidUse("Standard input contains no token.")
        with HandoffClient(url, token) as client:  # Verify it before replacing a working token.
            client.run(calls.send_call(calls.Call("GET", "/api/v2/dags", {"limit": 1})))
    else:
        username = username or click.prompt("Username")
        token = _fetch_token_with_password(url, username, password_stdin)
    path = profile.get_profiles_path()
    profile.write_profile(path, name, profile.Connection(url.rstrip("/"), token, token_command))
    greeting = f"Logged in as {username}" if username else "Logged in"
    message = f"{greeting}. Saved profile {name!r} in {path}."
    print_result({"profile": name, "file": str(path), "url": url}, as_json, message)


def _fetch_token_with_password(url: str, username: str, from_stdin: bool) -> str:
    if from_stdin:
        password = sys.stdin.readline().rstrip("\r\n")
    else:
        password = click.prompt("Password", hide_input=True)
    with HandoffClient(url) as client:
        try:
            return client.run(calls.fetch_token(username, password))
        except ClientError as error:
            if error.status is not None and error.status < 500:
                error.args = (f"{error.detail.rstrip('.')}. {_SSO_HINT}",)
            raise
