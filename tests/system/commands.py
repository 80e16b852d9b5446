"""Run the ``handoff`` command against a deployment."""

from __future__ import annotations

import os
import subprocess
import sys

from dev.stack import Stack

HANDOFF = [sys.executable, "-m", "airflow_handoff.cli"]


def environment(stack: Stack) -> dict[str, str]:
    """Return an environment in which ``handoff`` reaches this stack as its admin."""
    token = stack.client().headers["authorization"].removeprefix("Bearer ")
    return {**os.environ, "HANDOFF_URL": stack.url, "HANDOFF_TOKEN": token, "NO_PROXY": "127.0.0.1"}


def handoff(stack: Stack, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run one command to its end."""
    return subprocess.run(
        [*HANDOFF, *arguments],
        env=environment(stack),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
