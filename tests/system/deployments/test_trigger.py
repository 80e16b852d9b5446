"""Requests during an outage of the triggerer or, on Airflow 3.3+, the scheduler."""

from __future__ import annotations

import time
from datetime import UTC, datetime, timedelta

import pytest

#: The Dag's response timeout in seconds.
DEADLINE = 60
SETTLED = timedelta(seconds=8)
RUN_ID = "while_nobody_looks"
TASKS = ("answered", "both", "late")


@pytest.mark.alone
@pytest.mark.database("sqlite")  # on PostgreSQL the api-server resumes what is answered, and no trigger
def test_stored_answers_take_precedence_over_the_deadline(stack):
    """Answers are delivered and take precedence over the deadline. Defaults have no respondent.

    The component restarts after the deadline, with one answered and one unanswered request. The default that
    it applies has no respondent.
    """
    keeper = "scheduler" if stack.suspended_state == "awaiting_input" else "triggerer"
    suspended_state = stack.suspended_state
    stack.trigger("trigger_restart", run_id=RUN_ID)
    stack.wait_tasks("trigger_restart", RUN_ID, dict.fromkeys(TASKS, suspended_state))
    suspended_at = datetime.now(UTC)
    if keeper == "scheduler":  # Answers pass after its first poll following the resume delay.
        stack.until("the scheduler to come by", lambda: _scheduler_seen_at(stack) > suspended_at + SETTLED)
    else:
        time.sleep(3)  # The triggers are polling.
    stack.stop(keeper)
    assert stack.answer("trigger_restart", RUN_ID, "both", "yes", user="alice").status_code == 200
    late = (datetime.now(UTC) - suspended_at).total_seconds()
    assert stack.answer("trigger_restart", RUN_ID, "answered", "yes", user="alice").status_code == 200
    assert late < DEADLINE - 5, (
        f"this machine took {late:.0f} s to answer: the case needs an answer before the deadline"
    )
    passed = (datetime.now(UTC) - suspended_at).total_seconds()
    time.sleep(max(DEADLINE + 3 - passed, 0))
    stack.start(keeper)
    stack.wait_healthy()
    stack.wait_tasks("trigger_restart", RUN_ID, dict.fromkeys(TASKS, "success"))
    results = {task_id: stack.xcom("trigger_restart", RUN_ID, task_id) for task_id in TASKS}
    assert {t: r["chosen_options"] for t, r in results.items()} == {
        "answered": ["yes"],
        "both": ["yes"],
        "late": ["no"],
    }
    assert {t: r["timedout"] for t, r in results.items()} == {"answered": False, "both": False, "late": True}
    assert results["both"]["responded_by_user"]["id"] == "alice"
    assert results["late"]["responded_by_user"] is None
    if keeper == "scheduler":
        return
    # The trigger's messages reach its task.
    assert "Answered by alice with ['yes']" in stack.task_log("trigger_restart", RUN_ID, "answered")
    assert "default ['no']" in stack.task_log("trigger_restart", RUN_ID, "late")


def _scheduler_seen_at(stack):
    health = stack.client().get("/api/v2/monitor/health").json()
    return datetime.fromisoformat(health["scheduler"]["latest_scheduler_heartbeat"])
