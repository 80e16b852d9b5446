"""Record ``0.14.0.json``, ``draft.json`` and ``bundles``: what ``v0_11_0`` has, and ``dags/batches.py``.

Run it with the Python of a checkout of c0388a69, and that checkout as PYTHONPATH. Copy this folder into it
first.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from dev.stack import Stack
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question, record_release
from tests.upgrade_fixtures.v0_11_0 import record as previous

HERE = Path(__file__).parent
BATCHES = ("batch_group", "batch_list", "batch_output")
DELETED_DAG = """
from airflow.sdk import DAG, task

with DAG("payouts", dag_display_name="Salary payouts", schedule=None):
    task.approval(task_id="review", subject="Pay these salaries?", row_key="name")(
        lambda: [{"name": "Ada", "salary": 7100}]
    )()
"""


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles, and a copy of their Dags in *folder*."""
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copy(HERE / "dags" / "batches.py", folder / "dags")
    return stack


def build_recording_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Add the Dag that is deleted before the rows are recorded."""
    stack = build_stack(folder, database, bundles, **env)
    (folder / "dags" / "payouts.py").write_text(DELETED_DAG)
    return stack


def decide_item(stack: Stack, dag_id: str, index: int, option: str) -> None:
    """Answer one item of a batch as soon as it asks, and wait until its task has ended."""
    stack.wait_tasks(dag_id, "open", {("review", index): stack.suspended_state}, timeout=600)
    stack.answer(dag_id, "open", "review", option, map_index=index, user="ada").raise_for_status()
    stack.wait_tasks(dag_id, "open", {("review", index): "success"}, timeout=600)


def delete_decided_dag(stack: Stack) -> None:
    """Ada approves a table of salaries. Then its Dag is deleted, with its file."""
    answer_question(stack, "payouts", "review", "Approve")
    stack.wait_run("payouts", "open")
    (stack.dags_folders[0] / "payouts.py").unlink()
    stack.client().delete("/api/v2/dags/payouts").raise_for_status()


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    for dag_id in (*BATCHES, "payouts", "summarized", "total", "draft", "integer_keys"):
        stack.trigger(dag_id, run_id="open")
    for dag_id in BATCHES:
        decide_item(stack, dag_id, 0, "Reject")
        decide_item(stack, dag_id, 1, "Approve")
    delete_decided_dag(stack)
    answer_question(stack, "summarized", "finance", "Reject")
    answer_question(stack, "draft", "draft", "Reject", comment="Be brief.")
    stack.wait_tasks("summarized", "open", {"finance": "success"})
    pending = {"summarized": "legal", "total": "table", "draft": "draft", "integer_keys": "settle"}
    for dag_id, task_id in pending.items():
        wait_for_question(stack, dag_id, task_id)
    return previous.prepare_requests(stack)


if __name__ == "__main__":
    shutil.rmtree(HERE / "bundles", ignore_errors=True)
    (HERE / "bundles").mkdir()
    record_release(HERE, "0.14.0", "c0388a69", build_recording_stack, prepare_requests)
