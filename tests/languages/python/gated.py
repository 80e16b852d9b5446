"""A task that runs until the test creates a file in its home directory."""

import time
from pathlib import Path

from airflow_handoff_sdk import task


def work():
    """Announce the start, and wait for at most five minutes."""
    (Path.home() / "started").touch()
    deadline = time.monotonic() + 300
    while not (Path.home() / "finish").exists() and time.monotonic() < deadline:
        time.sleep(0.1)
    return "done"


for dag_id in ("stub", "runtime"):
    task(dag_id=dag_id, task_id="work")(work)
