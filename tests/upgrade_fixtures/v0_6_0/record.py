"""Record ``0.6.0.json`` and ``draft.json``: the requests of ``v0_5_0``, and a conversation.

Run it with the Python of a checkout of 9585d11d, and that checkout as PYTHONPATH.
"""

from __future__ import annotations

import json
import shutil
import tempfile
from importlib.metadata import version
from pathlib import Path

from dev.stack import ROOT, Stack
from tests.upgrade_fixtures.dump import dump
from tests.upgrade_fixtures.v0_5_0 import record as previous

HERE = Path(__file__).parent


def build_stack(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow with a copy of the Dags of both fixtures in *folder*."""
    stack = previous.build_stack(folder, database, **env)
    shutil.copy(HERE / "dags" / "conversation.py", folder / "dags")
    return stack


def wait_for_invoice(stack: Stack, invoice: str) -> None:
    """Wait until the conversation asks about an invoice."""
    stack.until(
        f"invoice {invoice}", lambda: invoice in [row["body"] for row in stack.hitl("conversation", "open")]
    )
    stack.wait_tasks("conversation", "open", {"settle": stack.suspended_state})


def decide_invoice(stack: Stack, invoice: str, option: str) -> None:
    """Answer the question about an invoice."""
    wait_for_invoice(stack, invoice)
    stack.answer("conversation", "open", "settle", option, user="ada").raise_for_status()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with build_stack(folder, f"sqlite:///{folder}/airflow.db?timeout=120", RECORDING="1") as stack:
            stack.trigger("conversation", run_id="open")
            previous.cast_first_votes(stack)
            decide_invoice(stack, "A", "Approve")
            wait_for_invoice(stack, "B")
            previous.pause_until_reminder(stack)
            draft = previous.make_draft(stack)
        folders = (folder, stack.home, HERE, ROOT)
        text = dump(folder / "airflow.db", "9585d11d", stack.url, folders, version("apache-airflow-core"))
    (HERE.parent / "0.6.0.json").write_text(text)
    (HERE / "draft.json").write_text(json.dumps(draft, indent=2) + "\n")
