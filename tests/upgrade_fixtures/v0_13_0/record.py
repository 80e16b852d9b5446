"""Record ``0.13.0.json``, ``draft.json``, ``bundles`` and ``files``: what ``v0_11_0`` has, and ``dags``.

Run it with the Python of a checkout of 14af9057, and that checkout as PYTHONPATH. Copy this folder into it
first.
"""

from __future__ import annotations

import secrets
import shutil
from pathlib import Path

from dev.stack import Stack
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question, record_release
from tests.upgrade_fixtures.v0_11_0 import record as previous

HERE = Path(__file__).parent
#: The task that is waiting when the rows are recorded, by Dag.
PENDING = {
    "uploaded": "sign",
    "unread_approved": "review",
    "unread_corrected": "review",
    "inherited_approved": "approve",
    "inherited_rejected": "approve",
    "void": "settle",
    "rejected_and_cleared": "review",
    "absent": "approve",
}
SIGNED = b"Signed by Ada"
UNUSED = b"Ada's passport"


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles and files, and a copy of their Dags in *folder*."""
    env["AIRFLOW__HANDOFF__FILES_PATH"] = f"file://{folder}/files"
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copytree(HERE / "dags", folder / "dags", dirs_exist_ok=True)
    shutil.copytree(HERE / "files", folder / "files")
    for user in ("nina", "mira"):
        stack.users[user] = "user"
        stack.passwords[user] = secrets.token_urlsafe(12)
    return stack


def vote_with_upload(stack: Stack) -> None:
    """Ada uploads a wrong file and then the right one, which she sends."""
    wait_for_question(stack, "uploaded", "sign")
    client = stack.client("ada")
    run = "/handoff/v1/dags/uploaded/runs/open"
    headers = {"Content-Type": "application/octet-stream"}
    for content in (UNUSED, SIGNED):
        path = f"{run}/requests/sign/uploads?field=signed&name=contract.txt"
        file = client.post(path, content=content, headers=headers).raise_for_status().json()
    answer = {"options": ["Approve"], "data": {"party": "Northwind", "signed": file}}
    client.post(f"{run}/answer/sign", json=answer).raise_for_status()


def set_amount(stack: Stack, amount: str) -> None:
    """Set the Variable that the Dag ``void`` asks about."""
    stack.airflow("variables", "set", "amount", amount)


def void_answer(stack: Stack) -> None:
    """Ada approves 420, which has meanwhile become 421."""
    wait_for_question(stack, "void", "settle")
    set_amount(stack, "421")
    answer_question(stack, "void", "settle", "Approve")
    wait_for_question(stack, "void", "settle", "**Asked again.")


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    set_amount(stack, "420")
    delegation = {"from": "nina", "to": "mira", "until": "2099-01-01T00:00:00Z"}
    stack.client("nina").post("/handoff/v1/delegations", json=delegation).raise_for_status()
    for dag_id in PENDING:
        stack.trigger(dag_id, run_id="open")
    vote_with_upload(stack)
    void_answer(stack)
    answer_question(stack, "rejected_and_cleared", "review", "Reject")
    stack.wait_run("rejected_and_cleared", "open")
    stack.clear("rejected_and_cleared", "open", ["review"], include_downstream=True)
    for dag_id, task_id in PENDING.items():
        wait_for_question(stack, dag_id, task_id)
    draft = previous.prepare_requests(stack)
    shutil.copytree(stack.dags_folders[0].parent / "files", HERE / "files", dirs_exist_ok=True)
    return draft


if __name__ == "__main__":
    for name in ("bundles", "files"):
        shutil.rmtree(HERE / name, ignore_errors=True)
        (HERE / name).mkdir()
    record_release(HERE, "0.13.0", "14af9057", build_stack, prepare_requests)
