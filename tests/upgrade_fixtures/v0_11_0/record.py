"""Record ``0.11.0.json``, ``draft.json`` and ``bundles``: what ``v0_10_0`` has, and ``dags/team.py``.

Run it with the Python of a checkout of 778a7844, and that checkout as PYTHONPATH. Copy this folder into it
first.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from dev.stack import Stack
from tests.upgrade_fixtures.v0_7_0.record import decide_invoice, wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question, record_release
from tests.upgrade_fixtures.v0_10_0 import record as previous

HERE = Path(__file__).parent


def build_stack(folder: Path, database: str, bundles: Path, **env: str) -> Stack:
    """Return an Airflow with recorded bundles, and a copy of the Dags since 0.5.0 in *folder*."""
    stack = previous.build_stack(folder, database, bundles, **env)
    shutil.copy(HERE / "dags" / "team.py", folder / "dags")
    return stack


def reserve_next_request(stack: Stack, user: str) -> str:
    """Select "Review one by one" for the Dag ``team``, and return the URL that it opens."""
    response = stack.client(user).get("/handoff/next", params={"list": "dag=team"})
    return response.headers["location"]


def prepare_requests(stack: Stack) -> dict:
    """Bring every task into the state to record, pause all Dags, and return Grace's draft."""
    stack.trigger("team", run_id="open")
    answer_question(stack, "team", "scan", "Approve")
    answer_question(stack, "team", "reply", "Reject", comment="We refund 20 EUR.")
    decide_invoice(stack, "team", "A", "Approve")
    answer_question(stack, "team", "reply", "Approve")
    for task_id in ("scan", "reply", "settle"):
        wait_for_question(stack, "team", task_id)
    draft = previous.prepare_requests(stack)
    reserve_next_request(stack, "grace")
    stack.until("the reservation", lambda: "handoff_reservations" in str(stack.get("variables")))
    return draft


if __name__ == "__main__":
    record_release(HERE, "0.11.0", "778a7844", build_stack, prepare_requests)
