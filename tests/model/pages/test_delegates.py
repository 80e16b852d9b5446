"""What approvers read about groups, stand-ins and corrections."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from dev.payments import Payments
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM

from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group


def read_page(run, user):
    return run.airflow.call(user, "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text


def read_last_email(run, user):
    *_, email = (email for email in run.airflow.emails if email["To"].startswith(user))
    return f"{email['Subject']}\n{email.get_body('plain').get_content()}"


@pytest.mark.compat
def test_a_stand_in_outlives_the_delegation_and_a_retry(airflow):
    groups = [Group(name="finance", users=["bob", "cleo"]), Group(name="cfo", users=["dan"])]
    run = Run(airflow, APPROVAL, assigned_users=None, groups=groups)
    run.delegate("dan", "cleo")
    run.approve("cleo")
    run.revoke_delegation("dan", "cleo")
    assert "Change your answer" in read_page(run, "cleo")
    run.answer("bob")
    assert "Approved by cleo (for dan) and bob" in str(run.request())
    assert run.advance(kill_after=1)
    assert run.state("pay") == "success"
    history = airflow.call("admin", "GET", f"/handoff/inbox?view=history&dag_id={run.dag_id}").text
    for page in (read_page(run, "rita"), history):
        assert "Approved by Cleo Example (for Dan Example) and Bob Example" in page


@pytest.mark.full
def test_an_escalated_user_outside_the_groups_is_told_that_he_cannot_approve(airflow):
    step = EscalationStep(after=timedelta(hours=1), users=["dan"])
    run = Run(
        airflow,
        APPROVAL,
        assigned_users=None,
        groups=[Group(name="finance", users=["ada"])],
        escalation=[step],
    )
    run.advance()
    assert "only the groups can approve" in read_page(run, "ada")
    airflow.clock.shift(step.after)
    run.advance()
    assert read_last_email(run, "dan").startswith("[Escalated]")
    for text in (read_last_email(run, "dan"), read_page(run, "dan")):
        assert "your approval does not count for any required group" in text


def test_a_correction_is_announced_once_with_its_effect_on_the_recipient(airflow):
    run = Run(airflow, QUORUM)
    run.approve("ada")
    run.answer("bob", quantity=5)
    run.advance()
    change, effect, votes = read_last_email(run, "ada").splitlines()[1:4]
    assert change.startswith("Bob Example changed Quantity")
    assert effect.startswith("Your approval no longer counts")
    assert votes == "Bob Example approved."
    assert effect not in read_last_email(run, "cleo")


@pytest.mark.full
def test_distinct_from_excludes_the_user_whose_slot_a_stand_in_has_filled(airflow):
    def build():
        groups = [Group(name="finance", users=["bob", "cleo"]), Group(name="cfo", users=["dan"])]
        first = ApprovalOperator(task_id="first", subject="Order?", groups=groups)
        first >> ApprovalOperator(task_id="second", subject="Pay?", distinct_from="first")

    run = Payments(airflow, build)
    until = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    assert run.call("dan", "POST", "/handoff/v1/delegations", to="cleo", until=until).is_success
    run.answer("first", "Approve", user="cleo")
    run.answer("first", "Approve", user="bob")
    run.answer("second", "Approve", user="dan", status=403)
    run.answer("second", "Approve", user="ada")
