"""A program's answer survives a failed start, whichever SDK has asked."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff.hitl.late_starts import may_start_late

ANSWER = {"chosen_options": ["Approve"], "timedout": False}


@pytest.mark.parametrize(
    ("event", "is_program", "expected"),
    [
        (ANSWER, True, True),
        (ANSWER, False, False),
        ({**ANSWER, "timedout": True}, True, False),
        ({"status": "done"}, True, False),
    ],
    ids=["answer", "standard operator", "defaults", "other trigger"],
)
def test_only_the_answer_to_a_program_may_start_late(event, is_program, expected):
    """Neither has Handoff's state."""
    now = datetime.now(UTC)
    assert may_start_late({"event": event}, now, timedelta(), runs_program=lambda: is_program) is expected
