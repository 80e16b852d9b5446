"""Test the examples and the state table in the protocol documentation."""

from __future__ import annotations

import re
from pathlib import Path

from tests.unit.wire.vectors import VECTORS, read

from airflow_handoff.wire.states import SUPERVISOR_TABLE, TASK_TABLE

PAGE = (Path(__file__).parents[3] / "docs" / "reference/protocol.md").read_text()


def test_documented_examples() -> None:
    """The code blocks run in order and share state."""
    names = {"startup_details": read(VECTORS / "StartupDetails.json")[0].decoded[1]}
    for block in re.findall(r"^```python\n(.*?)^```", PAGE, re.M | re.S):
        exec(compile(block, "reference/protocol.md", "exec"), names)


def test_documented_transitions_match_code() -> None:
    """No transition is missing on either side."""
    rows = re.findall(
        r"^\| ([a-z, ]+) \| ([a-z ]+) \| (running|reporting|reported|broken|ended) \|$", PAGE, re.M
    )
    shown = {(state, event): after for states, event, after in rows for state in states.split(", ")}
    for table in (SUPERVISOR_TABLE, TASK_TABLE):
        assert shown == {(state.value, event.value): after.value for (state, event), after in table.items()}
