"""Slack approvals and superseding on a real Airflow, with a mock Slack workspace."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from dev.slack_workspace import ACK_SECONDS, SIGNING_SECRET, Workspace, serve_workspace
from dev.stack import NEWEST, Stack
from tests.system.conftest import Run
from tests.system.pages import form_of, page_of

# Only the newest environment has the Slack provider.
pytestmark = pytest.mark.since(NEWEST)


@pytest.fixture(scope="module")
def slack(stack: Stack) -> Iterator[Workspace]:
    """A workspace whose app posts to the API server."""
    with serve_workspace() as slack:
        connection = {**slack.connection, "connection_id": "slack_api_default"}
        connection["extra"] = json.dumps(connection["extra"])
        stack.client().post("/api/v2/connections", json=connection).raise_for_status()
        slack.post = partial(httpx.post, f"{stack.url}/handoff/v1/slack")
        yield slack
        stack.client().delete("/api/v2/connections/slack_api_default")


@contextlib.contextmanager
def relay(stack: Stack, slack: Workspace) -> Iterator[None]:
    """Run ``handoff slack-relay``."""
    command = [str(Path(sys.executable).with_name("handoff")), "slack-relay", "--slack-url", slack.url]
    env = {"HANDOFF_URL": stack.url, "SLACK_APP_TOKEN": "xapp-test", "SLACK_SIGNING_SECRET": SIGNING_SECRET}
    env |= {name: value for name, value in os.environ.items() if name in ("PATH", "PYTHONPATH")}
    with slack.socket_mode(), subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            assert process.stdout.readline().startswith(b"Forwarding")
            yield
            assert slack.socket
        finally:
            process.terminate()
    assert process.returncode == 0


def pending(stack: Stack, dag_id: str, run_id: str, **conf: Any) -> Run:
    """Trigger a run and wait for its request."""
    stack.wait_settled(dag_id, stack.trigger(dag_id, conf, run_id))
    return Run(stack, dag_id, run_id)


@pytest.mark.parametrize("transport", ["http", "socket"])
def test_quorum_counts_votes_by_link_and_login(stack: Stack, slack: Workspace, transport: str) -> None:
    """Slack is acknowledged in time, even while the answer waits for the resume delay."""
    channel = f"#{transport}"
    with relay(stack, slack) if transport == "socket" else contextlib.nullcontext():
        run = pending(stack, "notifications_quorum", transport)
        assert "not mapped" in slack.answer("UEVE", channel, "Approve")
        assert "{'comment':" in slack.answer("UALICE", channel, "Approve")
        assert slack.answer("UALICE", channel, "Approve", {"Comment": "Tested"}).startswith("Answer saved.")
    for user, status in (("alice", 409), ("bob", 303)):
        client = stack.client(user)
        page = client.get(page_of(run, "approve"))
        data = form_of(page) | {"option": "Approve", "comment": "Agreed"}
        assert client.post(page.url, data=data).status_code == status
    assert run.wait_run() == "success"
    assert "Approved by alice and bob" in slack.message(channel)["text"]
    assert list(slack.buttons(channel)) == ["View request"]
    assert max(slack.ack_seconds) < ACK_SECONDS


def test_standard_operator_notifies_its_assignees(stack: Stack, slack: Workspace) -> None:
    """The message links to the request page."""
    pending(stack, "notifications_standard", "report")
    assert slack.message("USTANDARD")["text"] == "Publish report?"
    [button] = slack.buttons("USTANDARD").values()
    assert "Publish report?" in stack.client("alice").get(button["url"]).text


def test_approval_supersedes_older_requests(stack: Stack, slack: Workspace) -> None:
    """Newer runs and other approval keys stay pending, and clearing the old run does not revive it."""
    targets = {"other": "staging", "old": "production", "new": "production", "newest": "production"}
    other, old, new, newest = (
        pending(stack, "notifications_supersede", name, target=target) for name, target in targets.items()
    )

    def page(run: Run) -> str:
        return str(stack.client().get(page_of(run, "approve")).text)

    assert ["newer request" in page(run) for run in (other, old, newest)] == [False, True, False]
    new.answer("approve", "Approve").raise_for_status()
    assert (new.wait_run(), old.wait_run()) == ("success", "success")
    assert "cancelled because a newer one was approved" in page(old)
    assert "Superseded" in slack.message("#old")["text"]
    assert all("Waiting for" in page(run) for run in (other, newest))
    stack.client().post(f"{old.api}/clear", json={"dry_run": False}).raise_for_status()
    old.wait_run()
    assert stack.client().get(f"{old.api}/taskInstances/deploy").json()["state"] == "skipped"
