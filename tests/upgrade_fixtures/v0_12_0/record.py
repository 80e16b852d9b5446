"""Record ``0.12.0.json``, ``draft.json``, ``bundles`` and ``files``: what ``v0_11_0`` has, and ``dags``.

Run it with the Python of a checkout of 15030f50, and that checkout as PYTHONPATH. Copy this folder into it
first.
"""

from __future__ import annotations

import secrets
import shutil
import sys
from pathlib import Path

from dev.stack import Stack
from tests.system.languages import run
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question, record_release
from tests.upgrade_fixtures.v0_11_0 import record as previous

HERE = Path(__file__).parent
#: The tasks that are waiting when the rows are recorded, by Dag.
PENDING = {
    "lenient": ("unchanged", "changed", "decimal", "unchanged_program", "changed_program"),
    "secret": ("entered", "asked"),
    "objects": ("resumed", "retried"),
    "delegated": ("reassigned", "resumed", "retried"),
    "unassigned": ("approve",),
    "keys": ("pending", "release"),
    "join_approved": ("approve",),
    "join_rejected": ("approve",),
    "outlet_approved": ("approve",),
    "outlet_rejected": ("approve",),
    "correction": ("corrected", "uncorrected"),
    "replaced": ("region",),
}


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles and files, and a copy of the Dags since 0.5.0 in *folder*."""
    env["AIRFLOW__HANDOFF__FILES_PATH"] = f"file://{folder}/files"
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copytree(HERE / "dags", folder / "dags", dirs_exist_ok=True)
    shutil.copytree(HERE / "files", folder / "files")
    for user in ("dora", "mira", "olaf"):
        stack.users[user] = "user"
        stack.passwords[user] = secrets.token_urlsafe(12)
    return stack


def act_as_delegate(stack: Stack) -> None:
    """Dora delegates to Mira, who casts two of her votes and reassigns a third request to Olaf."""
    delegation = {"from": "dora", "to": "mira", "until": "2099-01-01T00:00:00Z"}
    stack.client("dora").post("/handoff/v1/delegations", json=delegation).raise_for_status()
    for task_id in ("resumed", "retried"):
        answer_question(stack, "delegated", task_id, "Approve", user="mira")
    wait_for_question(stack, "delegated", "reassigned")
    path = "/handoff/v1/dags/delegated/runs/open/requests/reassigned/hand-over"
    stack.client("mira").post(path, json={"from": "dora", "to": "olaf"}).raise_for_status()


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    for dag_id in PENDING:
        stack.trigger(dag_id, run_id="open")
    for task_id in PENDING["objects"]:
        answer_question(stack, "objects", task_id, "Approve")
    act_as_delegate(stack)
    answer_question(stack, "keys", "finished", "Approve", path="2025")
    answer_question(stack, "correction", "corrected", "Approve", value=399)
    answer_question(stack, "correction", "uncorrected", "Approve")
    stack.wait_tasks("replaced", "open", {("region", index): stack.suspended_state for index in (0, 1)})
    stack.answer("replaced", "open", "region", "Approve", user="ada", map_index=0).raise_for_status()
    stack.wait_tasks("replaced", "open", {("region", 0): "success"})
    stack.wait_tasks("keys", "open", {"finished": "success"})
    for dag_id, task_ids in PENDING.items():
        for task_id in task_ids:
            wait_for_question(stack, dag_id, task_id)
    draft = previous.prepare_requests(stack)
    shutil.copytree(stack.dags_folders[0].parent / "files", HERE / "files", dirs_exist_ok=True)
    return draft


if __name__ == "__main__":
    for name in ("bundles", "files"):
        shutil.rmtree(HERE / name, ignore_errors=True)
        (HERE / name).mkdir()
    build = [sys.executable, "-B", "-m", "airflow_handoff.cli", "bundle", "build", HERE / "program"]
    run([*build, "-o", HERE / "bundles" / "lenient"], HERE)
    record_release(HERE, "0.12.0", "15030f50", build_stack, prepare_requests)
