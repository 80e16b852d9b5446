"""The ``handoff callback`` command."""

from __future__ import annotations

import os
from typing import Any, BinaryIO

import click

from airflow_handoff._utils.textfile import MAX_DOCUMENT_CHARS, load_json
from airflow_handoff.client.cli import (
    add_server_options,
    build_epilog,
    create_client,
    json_option,
    print_result,
)
from airflow_handoff.client.errors import InvalidUse
from airflow_handoff.client.profile import URL_VARIABLE, Connection, resolve_connection

#: The environment variable for a callback's signing secret, which replaces a login.
SECRET_VARIABLE = "HANDOFF_CALLBACK_SECRET"  # noqa: S105 - a variable name


@click.command(
    epilog=build_epilog(
        """\
  handoff callback manual__1 payment --data result.json
  echo '{"id": 7}' | handoff callback manual__1 payment --data - --idempotency-key pay-7
  handoff callback manual__1 build --status progress --message "half way"
  handoff callback manual__1 build --status fatal --data error.json --dag-id release
"""
    )
)
@click.argument("run_id", metavar="RUN")
@click.argument("callback_key", metavar="KEY")
@click.option("--data", type=click.File("rb"), help="JSON payload file, or - for standard input.")
@click.option(
    "--status",
    type=click.Choice(["success", "fatal", "progress"]),
    default="success",
    show_default=True,
    help="progress extends the wait; success and fatal finish it.",
)
@click.option("--message", help="One-line message for the request page and the task log.")
@click.option("--dag-id", help="Dag ID. Required if several Dags have this run ID.")
@click.option("--map-index", type=click.IntRange(min=0), help="Map index of a mapped task.")
@click.option("--iteration", type=click.IntRange(min=1), help="Loop iteration. Defaults to the latest.")
@click.option("--idempotency-key", help="Key that makes it safe to send the same callback again.")
@json_option
@add_server_options
def callback(
    *,
    url: str | None,
    token: str | None,
    profile: str | None,
    run_id: str,
    callback_key: str,
    data: BinaryIO | None,
    status: str,
    as_json: bool,
    **options: Any,
) -> None:
    """Send a callback to a waiting task.

    To authenticate without logging in, pass --url and set HANDOFF_CALLBACK_SECRET to the task's secret.
    """
    payload = None
    if data is not None:
        try:
            payload = load_json(data.read(MAX_DOCUMENT_CHARS + 1))
        except ValueError as error:
            raise InvalidUse(f"--data must be valid JSON: {error}") from None
    secret = os.environ.get(SECRET_VARIABLE)
    url = url or os.environ.get(URL_VARIABLE)
    if secret and url:
        base_url = url.rstrip("/")
        connection = Connection(base_url, token="")  # The signature replaces the token.
    else:
        connection = resolve_connection(url, token, profile)
    with create_client(connection) as client:
        result = client.call_back(
            run_id, callback_key, payload=payload, status=status, secret=secret, **options
        )
    summary = f"Sent {status} callback to {result.get('dag_id')}/{run_id}/{callback_key}."
    if result.get("held"):
        summary += " It is stored until the task starts waiting."
    print_result(result, as_json, summary)
