"""Repair the run ID in a link that a login proxy has decoded, so that each ``+`` is read as a space."""

from __future__ import annotations

import re

from airflow_handoff._store import records

_DECODED_OFFSET = re.compile(r"T\d\d:\d\d:\d\d(\.\d+)? \d\d:\d\d")


def restore_plus_signs(dag_id: str, run_id: str) -> str:
    """Return the ID that the link has meant. An ID can also have real spaces. Blocks on the database."""
    if records.read_runs(run_id, dag_id):
        return run_id
    restored_id = run_id.replace(" ", "+")
    # A deleted run still has its record page.
    if _DECODED_OFFSET.search(run_id) or records.read_runs(restored_id, dag_id):
        return restored_id
    return run_id
