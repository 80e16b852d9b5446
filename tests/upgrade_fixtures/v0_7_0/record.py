"""Record ``0.7.0.json``, ``draft.json`` and ``bundles``: what ``v0_6_0`` has, and ``dags/interrupted.py``.

Run it with the Python of a checkout of 43b7cc09, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path

from dev.stack import ROOT, Stack
from tests.system.languages import run
from tests.upgrade_fixtures.dump import dump
from tests.upgrade_fixtures.v0_5_0 import record as results
from tests.upgrade_fixtures.v0_6_0 import record as previous

HERE = Path(__file__).parent
BUNDLES = HERE / "bundles"
#: What Ada sends to each task of the Dag ``retries`` before it crashes.
LAST_ANSWERS = {
    "rejected": ("Reject", {}),
    "corrected": ("Approve", {"amount": 60}),
    "table": ("Approve", results.CORRECTIONS),
    "settle": ("Reject", {}),
    "program": ("red", {}),
}


def build_stack(folder: Path, database: str, bundles: Path = BUNDLES, **env: str) -> Stack:
    """Return an Airflow with the recorded bundles, and a copy of the Dags since 0.5.0 in *folder*."""
    coordinator = {
        "classpath": "airflow_handoff.coordinators.PythonCoordinator",
        "kwargs": {"bundles_root": str(bundles)},
    }
    env.setdefault("AIRFLOW__SDK__COORDINATORS", json.dumps({"python": coordinator}))
    env["AIRFLOW__SDK__QUEUE_TO_COORDINATOR"] = json.dumps({"python": "python"})
    stack = previous.build_stack(folder, database, **env)
    shutil.copy(HERE / "dags" / "interrupted.py", folder / "dags")
    return stack


def build_bundles(bundles: Path) -> None:
    """Pack the programs with the tools of this release."""
    bundles.mkdir(exist_ok=True)
    programs = HERE / "programs"
    build = [sys.executable, "-B", "-m", "airflow_handoff.cli", "bundle", "build", programs / "built"]
    run([*build, "-o", bundles / "program"], HERE)
    pack = [sys.executable, "-B", "-m", "airflow_handoff_sdk.pack", programs / "archive"]
    run([*pack, "-o", bundles / "retries.pyz"], HERE, PYTHONPATH=str(ROOT / "sdks/python/src"))


def wait_for_question(stack: Stack, dag_id: str, task_id: str, body: str = "") -> None:
    """Wait until a task can be answered, and its body starts with *body*."""

    def is_open() -> bool:
        rows = stack.hitl(dag_id, "open", task_id=task_id, response_received=False)
        states = [row["task_instance"]["state"] for row in rows if (row["body"] or "").startswith(body)]
        return states == [stack.suspended_state]

    stack.until(f"{task_id} of {dag_id} to ask", is_open, timeout=300)


def decide_invoice(stack: Stack, dag_id: str, invoice: str, option: str) -> None:
    """Answer the question of a Dag's task ``settle`` about an invoice."""
    wait_for_question(stack, dag_id, "settle", invoice)
    stack.answer(dag_id, "open", "settle", option, user="ada").raise_for_status()


def is_reminder_shown(stack: Stack) -> bool:
    """Return whether the timeline of the Dag ``reminder`` has one."""
    page = stack.client("ada").get("/handoff/answer?dag_id=reminder&run_id=open&task_id=reminded")
    return "sent a reminder" in page.text


def answer_first_questions(stack: Stack) -> None:
    """Start each conversation, and approve its first invoice."""
    dag_ids = ("conversation", "program", "retries")
    for dag_id in dag_ids:
        stack.trigger(dag_id, run_id="open")
    for dag_id in dag_ids:
        decide_invoice(stack, dag_id, "A", "Approve")
    for dag_id in dag_ids:
        wait_for_question(stack, dag_id, "settle", "B")


def answer_and_crash(stack: Stack) -> None:
    """Answer each task of the Dag ``retries``, and let it fail as it resumes."""
    for task_id in LAST_ANSWERS:
        wait_for_question(stack, "retries", task_id)
    (stack.home / "crash").touch()
    for task_id, (option, values) in LAST_ANSWERS.items():
        stack.answer("retries", "open", task_id, option, values, user="ada").raise_for_status()
    stack.wait_tasks("retries", "open", dict.fromkeys(LAST_ANSWERS, "up_for_retry"))


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    stack.trigger("reminder", run_id="open")
    answer_first_questions(stack)
    results.cast_first_votes(stack)
    stack.until("a reminder", lambda: is_reminder_shown(stack))
    answer_and_crash(stack)
    results.pause_until_reminder(stack)
    return results.make_draft(stack)


if __name__ == "__main__":
    build_bundles(BUNDLES)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with build_stack(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            draft = prepare_requests(stack)
        folders = (folder, stack.home, HERE, ROOT)
        text = dump(folder / "airflow.db", "43b7cc09", stack.url, folders, version("apache-airflow-core"))
    (HERE.parent / "0.7.0.json").write_text(text)
    (HERE / "draft.json").write_text(json.dumps(draft, indent=2) + "\n")
