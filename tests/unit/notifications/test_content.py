"""What a message says about an event."""

from __future__ import annotations

import pytest

from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.notifications.content import _summarize_outcome


@pytest.mark.parametrize(
    ("options", "summary"), [(("OK",), "answered by Ada"), (("OK", "Stop"), "OK by Ada")]
)
def test_the_option_of_a_form_is_not_named(options, summary):
    state = RequestState(approval_key="a", kind="entry", question=Question(subject="Claim?", options=options))
    event = {"event": "decided", "outcome": "answered", "by": "ada", "chosen": ["OK"]}
    assert _summarize_outcome(state, event, str.title) == summary
