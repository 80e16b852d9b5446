"""The ``handoff links`` commands."""

from __future__ import annotations

import click

from airflow_handoff.client import profile
from airflow_handoff.client.calls import Call, send_call
from airflow_handoff.client.cli import build_epilog, create_client, json_option, pass_connection, print_result


@click.group(epilog="\b\nExample:\n  handoff links revoke carol\n")
def links() -> None:
    """Manage signed links."""


@links.command(epilog=build_epilog("  handoff links revoke carol\n  handoff links revoke 7 --json"))
@click.argument("user")
@json_option
@pass_connection
def revoke(connection: profile.Connection, *, user: str, as_json: bool) -> None:
    """Revoke all links sent to a user.

    USER is a user ID or name. Links that are sent later are valid. Revoking another user's links requires
    permission to edit Variables.
    """
    with create_client(connection) as client:
        result = client.run(send_call(Call("POST", "/handoff/v1/links/end", json={"person": user})))
    pending_count = result.get("open_requests")
    summary = f"Revoked all links for {user}. Pending requests assigned to {user}: {pending_count}."
    print_result(result, as_json, summary)
