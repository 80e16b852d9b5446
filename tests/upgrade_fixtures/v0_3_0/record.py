"""Record ``0.3.0.json``.

Run it with the Python of a checkout of 12108e0c, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

from dev.stack import ROOT, Stack

HERE = Path(__file__).parent
USERS = {"admin": "admin", "ada": "user", "grace": "user"}
#: What Ada sends with the first of two votes, to each task and to its copy that is retried.
CORRECTIONS = {
    "table": {"row_changes": {"A": {"amount": "7.5"}}, "excluded_rows": {"C": "Paid"}, "reference": "Q1"},
    "repair": {"row_changes": {"1": {"kwh": "9.50"}}, "excluded_rows": {"3": "Still installed"}},
    "single": {"amount": "399.5"},
    "aliased": {},
}


def deployment(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow with a copy of the Dags in *folder*."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    return Stack("3.4", dags, database=database, env=env, users=USERS)


def wait_open(stack: Stack, task_id: str) -> None:
    """Wait until the task has counted every answer, and waits for the next."""

    def is_open() -> bool:
        rows = stack.hitl("results", "open", task_id=task_id, response_received=False)
        return [row["task_instance"]["state"] for row in rows] == [stack.suspended_state]

    stack.until(f"{task_id} to open", is_open, timeout=900)


def approve(stack: Stack, task_id: str, user: str, values: dict | None = None) -> None:
    """Vote as soon as the request is open."""
    wait_open(stack, task_id)
    response = stack.answer("results", "open", task_id, "Approve", values or {}, user=user)
    assert response.status_code == 200, response.text


def prepare(stack: Stack) -> None:
    """Start the run, cast the first votes, and pause the Dag."""
    stack.trigger("results", run_id="open")
    tasks = {f"{name}{suffix}": CORRECTIONS[name] for name in CORRECTIONS for suffix in ("", "_retried")}
    for task_id, values in tasks.items():
        approve(stack, task_id, "ada", values)
    for task_id in tasks:
        wait_open(stack, task_id)
    stack.pause_all(())


if __name__ == "__main__":
    sys.path.append(str(HERE.parent))
    from dump import dump

    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with deployment(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            prepare(stack)
        text = dump(folder / "airflow.db", "12108e0c", stack.url, (folder, stack.home, HERE, ROOT))
        (HERE.parent / "0.3.0.json").write_text(text)
