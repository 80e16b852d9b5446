"""Record ``0.5.0.json`` and ``draft.json``.

Run it with the Python of a checkout of 04a54b98, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import json
import shutil
import tempfile
from importlib.metadata import version
from pathlib import Path

from dev.stack import ROOT, Stack
from tests.system.browser import Browser
from tests.system.pages import log_in
from tests.system.table_steps import arrive, enter
from tests.upgrade_fixtures.dump import dump
from tests.upgrade_fixtures.v0_3_0.record import USERS, approve, wait_open

HERE = Path(__file__).parent
TABLE_TASK_IDS = ("table", "table_retried")
TABLE_PAGE = "/handoff/answer?dag_id=results&run_id=open&task_id=table"
#: What Ada sends with the first of two votes.
CORRECTIONS = {"row_changes": {"A": {"amount": "99.95"}}, "excluded_rows": {"C": "Paid"}}


def build_stack(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow with a copy of the Dags in *folder*."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    env["AIRFLOW__HANDOFF__SECRET_KEY"] = "throwaway-key-of-the-upgrade-fixture"
    return Stack("3.4", dags, database=database, env=env, users=USERS)


def cast_first_votes(stack: Stack) -> None:
    """Start a run, vote once on each table, and decide one of the summary's approvals."""
    stack.trigger("results", run_id="open")
    for task_id in TABLE_TASK_IDS:
        approve(stack, task_id, "ada", CORRECTIONS)
    approve(stack, "decided", "ada")
    stack.wait_tasks("results", "open", {"decided": "success"})
    for task_id in (*TABLE_TASK_IDS, "charged", "linked"):
        wait_open(stack, task_id)


def pause_until_reminder(stack: Stack) -> None:
    """Start a run and pause all Dags, so that the task that its reminder wakes cannot start."""
    stack.trigger("woken", run_id="open")
    stack.wait_tasks("woken", "open", {"reminded": stack.suspended_state})
    stack.pause_all(())
    stack.wait_tasks("woken", "open", {"reminded": "scheduled"})


def make_draft(stack: Stack) -> dict:
    """Return what a browser stores of Grace's unsent changes."""
    with Browser() as browser:
        log_in(browser, stack, "grace")
        browser.open(stack.url + TABLE_PAGE)
        arrive(browser, "99.95")
        enter(browser, "c-1-0", "1,234.50")
        enter(browser, "x-0", True)
        (entry,) = browser.run("return Object.values(localStorage)")
    return json.loads(entry)["saved"]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with build_stack(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            cast_first_votes(stack)
            pause_until_reminder(stack)
            draft = make_draft(stack)
        folders = (folder, stack.home, HERE, ROOT)
        text = dump(folder / "airflow.db", "04a54b98", stack.url, folders, version("apache-airflow-core"))
    (HERE.parent / "0.5.0.json").write_text(text)
    (HERE / "draft.json").write_text(json.dumps(draft, indent=2) + "\n")
