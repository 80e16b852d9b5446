"""Record ``698f95c9-VERSION.json``, where the argument is an Airflow version such as 3.4.

Run it with the Python of a checkout of 698f95c9, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

from dev.stack import ROOT, Stack

HERE = Path(__file__).parent
USERS = {"admin": "admin", "ada": "user", "grace": "user", "mira": "user"}
MAPPED = ("same_input", "literal", "approved_output", "chain", "group")
#: The answers for A, B and C that each run of these Dags has before the upgrade.
ANSWERS = {
    "open": ("Approve", "Reject", None),
    "decided": ("Reject", "Approve", "Approve"),
    "begun": ("Approve", None, None),
}


def deployment(version: str, folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow with a copy of the Dags in *folder*."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    return Stack(version, dags, database=database, env=env, users=USERS)


def answer(stack: Stack, dag_id: str, run_id: str, task_id: str, option: str, index=-1, user="ada") -> None:
    """Answer a request as soon as it is open."""

    def is_open() -> bool:
        rows = stack.hitl(dag_id, run_id, task_id=task_id, response_received=False)
        found = [(row["task_instance"]["map_index"], row["task_instance"]["state"]) for row in rows]
        return (index, stack.suspended_state) in found

    stack.until(f"{task_id} {index} of {dag_id} {run_id} to open", is_open, timeout=900)
    response = stack.answer(dag_id, run_id, task_id, option, map_index=index, user=user)
    assert response.status_code == 200, response.text


def is_quiet(stack: Stack) -> bool:
    """Return whether every answer is counted, and only tasks without a pool slot are ready."""
    instances = [one for dag_id in (*MAPPED, "single") for one in stack.task_instances(dag_id, "~")]
    rows = stack.hitl("~", "~", response_received=True)
    return all(row["task_instance"]["state"] == "success" for row in rows) and not any(
        one["state"] in ("scheduled", "queued", "running") and one["pool"] != "payments" for one in instances
    )


def prepare(stack: Stack) -> None:
    """Start the runs, answer some of their questions, and pause the Dags."""
    stack.trigger("single", run_id="open")
    for dag_id in MAPPED:
        for run_id in ANSWERS:
            stack.trigger(dag_id, run_id=run_id)
    answer(stack, "single", "open", "revised", "Reject")
    for dag_id in MAPPED:
        for run_id, options in ANSWERS.items():
            for index, option in enumerate(options):
                if option:
                    answer(stack, dag_id, run_id, "review", option, index)
    answer(stack, "single", "open", "revised", "Approve")
    soon = datetime.now(UTC) + timedelta(seconds=30)
    for receiver, start in (("mira", soon.isoformat()), ("ada", "2098-01-01T00:00:00Z")):
        body = {"from": "grace", "to": receiver, "start": start, "until": "2099-01-01T00:00:00Z"}
        stack.client("grace").post("/handoff/v1/delegations", json=body).raise_for_status()
    for _ in range(3):  # The scheduler needs several loops to schedule the tasks after a decision.
        stack.until("all workers to finish", lambda: is_quiet(stack), timeout=900, every=5)
    stack.pause_all(())


if __name__ == "__main__":
    sys.path.append(str(HERE.parent))
    from dump import dump

    with tempfile.TemporaryDirectory() as temporary:
        folder, version = Path(temporary), sys.argv[1]
        url = f"sqlite:///{folder}/airflow.db?timeout=120"
        with deployment(version, folder, url, RECORDING="1") as stack:
            prepare(stack)
            airflow = stack.get("version")["version"]
        text = dump(folder / "airflow.db", "698f95c9", stack.url, (folder, stack.home, HERE, ROOT), airflow)
        (HERE.parent / f"698f95c9-{version}.json").write_text(text)
