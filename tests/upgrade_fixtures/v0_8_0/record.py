"""Record ``0.8.0.json``, ``draft.json`` and ``bundles``: what ``v0_7_0`` has, and ``dags/continued.py``.

Run it with the Python of a checkout of faa99b75, and that checkout as PYTHONPATH. Copy this folder and
``v0_7_0/record.py`` into it first.
"""

from __future__ import annotations

import json
import shutil
import socket
import sys
import tempfile
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path

from dev.receivers import build_smtp_environment
from dev.stack import ROOT, Stack
from tests.system.languages import run
from tests.upgrade_fixtures.dump import dump
from tests.upgrade_fixtures.v0_7_0 import record as previous

HERE = Path(__file__).parent
BUNDLES = HERE / "bundles"
DAG_IDS = ("resumed", "retried", "cleared")
#: What Ada types into the task ``account``.
PASSWORD = "typed-example"


def build_stack(folder: Path, database: str, bundles: Path = BUNDLES, **env: str) -> Stack:
    """Return an Airflow with recorded bundles, and a copy of the Dags since 0.5.0 in *folder*."""
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copy(HERE / "dags" / "continued.py", folder / "dags")
    return stack


def build_bundles(bundles: Path) -> None:
    """Pack the programs with the tools of this release."""
    previous.build_bundles(bundles)
    build = [sys.executable, "-B", "-m", "airflow_handoff.cli", "bundle", "build", HERE / "project"]
    run([*build, "-o", bundles / "project"], HERE)


def answer_question(
    stack: Stack, dag_id: str, task_id: str, option: str, user: str = "ada", **values: str
) -> None:
    """Answer a task as soon as it asks."""
    previous.wait_for_question(stack, dag_id, task_id)
    stack.answer(dag_id, "open", task_id, option, values, user=user).raise_for_status()


def answer_and_pause(stack: Stack, dag_id: str) -> None:
    """Start a run and give Ada's answers. Then pause its Dag, so that the email is not tried again."""
    stack.trigger(dag_id, run_id="open")
    answer_question(stack, dag_id, "rejected", "Reject")
    answer_question(stack, dag_id, "account", "Approve", password=PASSWORD)
    answer_question(stack, dag_id, "settle", "Approve")
    stack.wait_tasks(dag_id, "open", {"rejected": "success"})
    for task_id in ("account", "settle", "linked", "program", "mailed"):
        previous.wait_for_question(stack, dag_id, task_id)
    stack.client().patch(f"/api/v2/dags/{dag_id}", json={"is_paused": True}).raise_for_status()


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    for dag_id in DAG_IDS:
        answer_and_pause(stack, dag_id)
    return previous.prepare_requests(stack)


def record_release(
    target: Path, release: str, commit: str, build: Callable[..., Stack], prepare: Callable[[Stack], dict]
) -> None:
    """Write the bundles and the draft into *target*, and the database rows beside it."""
    build_bundles(target / "bundles")
    with tempfile.TemporaryDirectory() as temporary, socket.socket() as mail_server:
        mail_server.bind(("127.0.0.1", 0))  # It does not listen, so every email fails.
        smtp = build_smtp_environment(mail_server.getsockname()[1])
        folder = Path(temporary)
        database = f"sqlite:///{folder}/airflow.db?timeout=120"
        with build(folder, database, target / "bundles", RECORDING="1", **smtp) as stack:
            draft = prepare(stack)
        folders = (folder, stack.home, target, ROOT)
        text = dump(folder / "airflow.db", commit, stack.url, folders, version("apache-airflow-core"))
    (target.parent / f"{release}.json").write_text(text)
    (target / "draft.json").write_text(json.dumps(draft, indent=2) + "\n")


if __name__ == "__main__":
    record_release(HERE, "0.8.0", "faa99b75", build_stack, prepare_requests)
