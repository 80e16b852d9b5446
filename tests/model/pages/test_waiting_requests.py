"""What the pages, the CLI and the log say about a request that has waited for a while."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from dev.payments import Payments, add_step
from tests.model.release import build_page_url, open_page
from tests.model.reviews import payments

from airflow_handoff.operators.hitl import ApprovalOperator, HITLBranchOperator

HOUR = timedelta(hours=1)


def ask(**arguments):
    return ApprovalOperator(task_id="ask", subject="Deploy?", **arguments)


@pytest.mark.compat
def test_a_request_keeps_its_age_and_its_reminders_after_a_vote(airflow, cli):
    quorum = {"assigned_users": ["ada", "bob"], "required_approvals": 2}
    timers = {"remind_after": HOUR, "response_timeout": 9 * HOUR}
    run = Payments(airflow, lambda: ask(notifiers=[lambda _: None], **quorum, **timers))
    airflow.clock.shift(2 * HOUR)
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    run.answer("ask", "Approve")
    _, older, newer = cli("pending", "--dag-id", run.dag_id).output.splitlines()
    assert re.search("/R/ask .* Reject +Waiting for bob, 1 of 2 approvals +2 hours ago +in 6 hours", older)
    assert re.search("/S/ask .* Waiting for ada and bob, 0 of 2 approvals", newer)
    assert len(open_page(run, f"/handoff/inbox?view=all&dag={run.dag_id}&assignee=Ada+Ex").table()) == 1
    assert "sent a reminder" in open_page(run, build_page_url(run, "ask")).text
    run.answer("ask", "Approve", user="bob")
    assert "sent a reminder" in open_page(run, build_page_url(run, "ask")).text


def test_an_assignee_without_permission_is_reported(airflow, cli):
    run = Payments(airflow, lambda: ask(assigned_users=["viewer"]))
    assert "viewer has no permission" in airflow.read_audit_log(run.dag_id)
    assert "[No assignee may answer]" in cli("pending", "--dag-id", run.dag_id).output
    assert "blocked:  No assignee may answer" in cli("show", f"{run.dag_id}/R/ask").output


def test_the_status_has_all_corrections_of_a_voter(airflow):
    run = payments(airflow, 3, required_approvals=2)
    exclusion = {"excluded_rows": {"INV-4101": "Paid"}}
    run.approve("ada", **exclusion)
    response = run.send("ada", row_changes={"INV-4100": {"amount": "7.00"}}, **exclusion)
    for status in (response.json()["progress"], run.request()["progress"]["sentence"]):
        assert "1 row excluded and 1 row corrected" in status


@pytest.mark.parametrize(
    ("choice", "state"), [("stop", "failed"), pytest.param("pay", "success", marks=pytest.mark.full)]
)
def test_clearing_an_overdue_branch_does_not_replace_a_choice_with_the_default(airflow, choice, state):
    arguments = {
        "options": ["pay", "stop"],
        "defaults": "pay",
        "response_timeout": datetime.now(UTC) + HOUR,
    }

    def build():
        HITLBranchOperator(task_id="ask", subject="Pay?", **arguments) >> [add_step("pay"), add_step("stop")]

    run = Payments(airflow, build)
    run.answer("ask", choice)
    airflow.clock.shift(2 * HOUR)
    run.clear("ask", include_downstream=True)
    airflow.clock.shift(HOUR)
    airflow.advance(run.dag_id)
    assert run.state("ask") == state
