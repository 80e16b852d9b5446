"""The ``handoff slack-relay`` command, which receives Slack interactions over Socket Mode."""

from __future__ import annotations

import json
import os
import signal
import threading
import time
from typing import Any
from urllib.parse import urlencode

import click
import httpx

from airflow_handoff.exceptions import EnvironmentUnfit

_SECRET_VARIABLES = ("SLACK_APP_TOKEN", "SLACK_SIGNING_SECRET")


class Relay:
    """Signs interactions as Slack would, and posts them to the API server."""

    def __init__(self, http: httpx.Client, secret: str) -> None:
        from slack_sdk.signature import SignatureVerifier

        self.http = http
        self.signer = SignatureVerifier(secret)

    def forward_payload(self, payload: object) -> object:
        """Post one payload and return the acknowledgement's content.

        :raises click.ClickException: If the API server is unreachable or returns an error.
        """
        body = urlencode({"payload": json.dumps(payload)})
        timestamp = str(int(time.time()))
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "X-Slack-Request-Timestamp": timestamp,
            "X-Slack-Signature": str(self.signer.generate_signature(timestamp=timestamp, body=body)),
        }
        try:
            response = self.http.post("/handoff/v1/slack", content=body, headers=headers)
            if response.is_success:
                return response.json() if response.content else None
        except (httpx.HTTPError, ValueError) as error:
            raise click.ClickException(f"Cannot reach Handoff at {self.http.base_url}: {error}") from None
        raise click.ClickException(f"The API server returned {response.status_code}: {response.text[:200]}")

    def __call__(self, socket: Any, request: Any) -> None:
        """Handle one envelope. After an error it is not acknowledged, so Slack shows the user a warning."""
        acknowledgement = {"envelope_id": request.envelope_id}
        if request.type == "interactive":
            try:
                content = self.forward_payload(request.payload)
            except click.ClickException as error:
                error.show()
                return
            if content:
                acknowledgement["payload"] = content
        socket.send_socket_mode_response(acknowledgement)


@click.command(
    "slack-relay", epilog="\b\nExample:\n  handoff slack-relay --url http://airflow-api-server:8080\n"
)
@click.option("--url", envvar="HANDOFF_URL", required=True, show_envvar=True, help="Airflow's base URL.")
@click.option("--slack-url", default="https://slack.com/api/", show_default=True, help="Slack's Web API URL.")
def slack_relay(url: str, slack_url: str) -> None:
    """Forward Slack approvals over Socket Mode.

    Use this if Slack cannot reach the API server. It makes only outbound connections, and runs until it is
    stopped. Set SLACK_APP_TOKEN to the app-level token, and SLACK_SIGNING_SECRET to the value of the API
    server's [handoff] slack_signing_secret.
    """
    if missing_variables := [name for name in _SECRET_VARIABLES if not os.environ.get(name)]:
        raise click.UsageError(f"Set {' and '.join(missing_variables)} in the environment.")
    try:
        from slack_sdk import WebClient
        from slack_sdk.errors import SlackClientError
        from slack_sdk.socket_mode import SocketModeClient
    except ImportError:
        raise EnvironmentUnfit("The Slack SDK is required. Run `pip install slack-sdk`.") from None
    token, secret = (os.environ[name] for name in _SECRET_VARIABLES)
    with httpx.Client(base_url=url, timeout=30) as http:
        relay = Relay(http, secret)
        stop_requested = threading.Event()
        relay.forward_payload({})  # Fail now if the URL or the secret is wrong.
        socket = SocketModeClient(token, web_client=WebClient(base_url=slack_url))
        socket.socket_mode_request_listeners.append(relay)
        for signal_number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(signal_number, lambda *_: stop_requested.set())
        try:
            socket.connect()
            click.echo(f"Forwarding Slack interactions to {url}. Press Ctrl+C to stop.")
            stop_requested.wait()
        except (SlackClientError, OSError) as error:
            raise click.ClickException(f"Cannot connect to Slack: {error}") from None
        finally:
            socket.close()
