"""An answer that was saved before an exclusive escalation step counts, even if the timer comes first."""

from __future__ import annotations

from datetime import timedelta

import pytest
from tests.model.delayed_answers import start_pending_run
from tests.model.generated.stalls import replace_event_with_timeout
from tests.model.scenarios import APPROVAL

from airflow_handoff.operators.hitl import EscalationStep

HOUR = timedelta(hours=1)


@pytest.mark.compat
def test_an_exclusive_step_does_not_void_a_saved_rejection(airflow):
    step = EscalationStep(after=HOUR, users=["bob"], exclusive=True)
    run = start_pending_run(airflow, APPROVAL, assigned_users=["ada"], escalation=step)
    assert run.answer("ada", "Reject").is_success
    airflow.clock.shift(HOUR)
    airflow.schedule(run.dag_id)
    assert run.state() == "scheduled"
    replace_event_with_timeout(airflow.task_instance(run.dag_id, "ask"))
    run.advance()
    assert (run.state(), run.state("pay")) == ("success", "skipped")
