"""Run the CLI against the deployment in this process."""

from __future__ import annotations

import contextlib
import io

import httpx
from click.testing import CliRunner

from airflow_handoff.cli import handoff
from airflow_handoff.client import ask_again, backup, download
from airflow_handoff.client import cli as client_cli
from airflow_handoff.client.client import HandoffClient


def connect_cli(airflow, monkeypatch):
    """Return a function that runs a command as admin."""

    def forward(request):
        with contextlib.redirect_stdout(io.StringIO()):  # The server logs to standard output.
            sent = {
                name: request.headers[name]
                for name in ("content-type", "handoff-seen")
                if name in request.headers
            }
            response = airflow.call(
                "admin", request.method, str(request.url), content=request.content, headers=sent
            )
        headers = {"content-type": response.headers["content-type"]}
        return httpx.Response(response.status_code, content=response.content, headers=headers)

    def create_client(_):
        return HandoffClient("http://airflow.example", transport=httpx.MockTransport(forward))

    for module in (client_cli, ask_again, download, backup):
        monkeypatch.setattr(module, "create_client", create_client)
    return lambda *args: CliRunner().invoke(
        handoff, [*map(str, args), "--url=http://airflow.example", "--token=t"]
    )
