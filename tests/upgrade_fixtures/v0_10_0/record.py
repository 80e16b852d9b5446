"""Record ``0.10.0.json``, ``draft.json`` and ``bundles``: what ``v0_9_0`` has, and ``dags/sources.py``.

Run it with the Python of a checkout of b522fa80, and that checkout as PYTHONPATH. Copy this folder into it
first.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from dev.stack import Stack
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question, record_release
from tests.upgrade_fixtures.v0_9_0 import record as previous

HERE = Path(__file__).parent


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles, and a copy of the Dags since 0.5.0 in *folder*."""
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copy(HERE / "dags" / "sources.py", folder / "dags")
    return stack


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    stack.trigger("sources", run_id="open")
    for task_id in previous.TASK_IDS:
        answer_question(stack, "sources", task_id, "Reject", comment="We refund 20 EUR.")
    for task_id in previous.TASK_IDS:
        answer_question(stack, "sources", task_id, "Approve")
    for task_id in previous.TASK_IDS:
        wait_for_question(stack, "sources", task_id)
    return previous.prepare_requests(stack)


if __name__ == "__main__":
    record_release(HERE, "0.10.0", "b522fa80", build_stack, prepare_requests)
