"""Test the examples and the state table in the protocol documentation."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

from airflow_handoff.wire.states import TRANSITIONS

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "reference/protocol.md").read_text()


def test_documented_examples() -> None:
    """The example's assertions hold."""
    runpy.run_path(str(DOCS / "examples/wire_session.py"))


def test_documented_transitions_match_code() -> None:
    """No transition is missing on either side."""
    rows = re.findall(
        r"^\| ([a-z, ]+) \| ([a-z ]+) \| (running|reporting|reported|broken|ended) \|$", PAGE, re.M
    )
    shown = {(state, event): after for states, event, after in rows for state in states.split(", ")}
    assert shown == {(state.value, event.value): after.value for (state, event), after in TRANSITIONS.items()}
