"""Record ``0.4.0.json``.

Run it with the Python of a checkout of b09d3f48, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from dev.stack import ROOT, Stack
from tests.upgrade_fixtures.dump import dump
from tests.upgrade_fixtures.v0_3_0.record import USERS, approve, wait_open

HERE = Path(__file__).parent
TASK_IDS = ("frame", "frame_retried")
#: What Ada sends with the first of two votes.
CORRECTIONS = {
    "row_changes": {"M-1 / 2027-01-04T00:00:00": {"kwh": 9.5}},
    "excluded_rows": {"M-2 / 2027-01-04T00:00:00": "Replaced"},
}


def build_stack(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow with a copy of the Dags in *folder*."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    return Stack("3.4", dags, database=database, env=env, users=USERS)


def cast_first_votes(stack: Stack) -> None:
    """Start the run, vote once on each request, and pause the Dag."""
    stack.trigger("results", run_id="open")
    for task_id in TASK_IDS:
        approve(stack, task_id, "ada", CORRECTIONS)
    for task_id in TASK_IDS:
        wait_open(stack, task_id)
    stack.pause_all(())


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with build_stack(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            cast_first_votes(stack)
        text = dump(folder / "airflow.db", "b09d3f48", stack.url, (folder, stack.home, HERE, ROOT))
        (HERE.parent / "0.4.0.json").write_text(text)
