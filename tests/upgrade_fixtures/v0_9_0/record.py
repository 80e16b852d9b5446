"""Record ``0.9.0.json``, ``draft.json`` and ``bundles``: what ``v0_8_0`` has, and ``dags/rounds.py``.

Run it with the Python of a checkout of 1855e067, and that checkout as PYTHONPATH. Copy this folder and
``v0_8_0/record.py`` into it first.
"""

from __future__ import annotations

import base64
import shutil
from pathlib import Path

from dev.stack import Stack
from tests.upgrade_fixtures.v0_7_0.record import wait_for_question
from tests.upgrade_fixtures.v0_8_0 import record as previous

HERE = Path(__file__).parent
TASK_IDS = ("resumed", "retried", "revised")
FERNET_KEY = base64.urlsafe_b64encode(b"throwaway-key-of-the-fixture-090").decode()
#: What Ada makes of the second draft.
CORRECTED = (
    "Bonjour\u00a0! \r\nWe refund 200 EUR to your card, "
    "and will send a new shade tomorrow morning. ❤️\r\nSorry."
)


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles, and a copy of the Dags since 0.5.0 in *folder*."""
    stack = previous.build_stack(folder, database, bundles, AIRFLOW__CORE__FERNET_KEY=FERNET_KEY, **env)
    shutil.copy(HERE / "dags" / "rounds.py", folder / "dags")
    return stack


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    stack.trigger("rounds", run_id="open")
    for task_id in TASK_IDS:
        previous.answer_question(stack, "rounds", task_id, "Reject", comment="Sorry.")
    for task_id in TASK_IDS:
        previous.answer_question(stack, "rounds", task_id, "Approve", value=CORRECTED)
    for task_id in TASK_IDS:
        wait_for_question(stack, "rounds", task_id)
    return previous.prepare_requests(stack)


if __name__ == "__main__":
    previous.record_release(HERE, "0.9.0", "1855e067", build_stack, prepare_requests)
