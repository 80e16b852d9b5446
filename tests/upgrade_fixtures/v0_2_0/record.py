"""Record ``0.2.0.json``. Run it with the Python of a checkout of 71488e8, and that checkout as PYTHONPATH."""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

from dev.stack import ROOT, Stack

HERE = Path(__file__).parent
USERS = {"admin": "admin", "ada": "user", "grace": "user", "mira": "user"}
PENDING = {"pending": 4, "same_input": 3, "approved_output": 3, "rejected": 1}


def deployment(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow 3.4 with a copy of the Dags in *folder*."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    return Stack("3.4", dags, database=database, env=env, users=USERS)


def wait_pending(stack: Stack, dag_id: str, count: int, finished: int = 0) -> None:
    """Wait until this many requests can be answered, and this many tasks have succeeded."""

    def reached() -> bool:
        found = stack.hitl(dag_id, "may", response_received=False)
        succeeded = sum(one["state"] == "success" for one in stack.task_instances(dag_id, "may"))
        waiting = sum(row["task_instance"]["state"] == "awaiting_input" for row in found)
        return (waiting, succeeded) == (count, finished)

    stack.until(f"{count} pending requests in {dag_id}", reached, timeout=600)


def answer(stack: Stack, dag_id: str, task_id: str, option: str, user="ada", index=-1, **data) -> int:
    """Answer through Airflow's endpoint and return the HTTP status."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/may/taskInstances/{task_id}/{index}/hitlDetails"
    return stack.client(user).patch(path, json={"chosen_options": [option], "params_input": data}).status_code


def prepare(stack: Stack) -> None:
    """Start the runs and answer some of their questions."""
    mapped = ("same_input", "approved_output")
    for dag_id in PENDING:
        stack.trigger(dag_id, run_id="may")
    for dag_id, count in PENDING.items():
        wait_pending(stack, dag_id, count, finished=int(dag_id in mapped))
    statuses = [
        answer(stack, "pending", "calendar", "Approve"),
        answer(stack, "pending", "typed", "Approve", amount="1200.25"),
        answer(stack, "pending", "revised", "Reject"),
        answer(stack, "rejected", "ask", "Reject"),
        *(answer(stack, dag_id, "review", "Approve", index=0) for dag_id in mapped),
        *(answer(stack, dag_id, "review", "Reject", index=1) for dag_id in mapped),
    ]
    assert set(statuses) == {200}, statuses
    wait_pending(stack, "pending", 4)
    for dag_id in mapped:
        wait_pending(stack, dag_id, 1, finished=3)
    stack.wait_run("rejected", "may")


if __name__ == "__main__":
    sys.path.append(str(HERE.parent))
    from dump import dump

    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with deployment(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            prepare(stack)
        text = dump(folder / "airflow.db", "71488e8", stack.url, (folder, stack.home, HERE, ROOT))
        (HERE.parent / "0.2.0.json").write_text(text)
