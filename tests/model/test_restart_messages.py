"""What approvers are sent after a retry or a clear."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, Scenario
from tests.tiers import mark_full

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import EscalationStep

HOUR = timedelta(hours=1)


def start(airflow, scenario, **arguments):
    run = Run(airflow, scenario, notifiers=None, event_notifiers=RequestMail(), **arguments)
    run.advance()
    return run


def read_marks(run, user):
    """Return the first word of each subject's prefix."""
    subjects = [email["Subject"] for email in run.airflow.emails if email["To"].startswith(user)]
    return [re.match(r"(?:\[(\w+))?", subject)[1] or "Asked" for subject in subjects]


@pytest.mark.compat
def test_a_clear_cancels_only_an_open_request(airflow):
    run = start(airflow, APPROVAL)
    run.clear()
    run.approve()
    run.clear()
    run.advance()
    assert read_marks(run, "bob") == ["Asked", "Cancelled", "Asked", "Approved", "Asked"]


def test_a_retry_sends_new_links_and_no_cancellation(airflow):
    run = start(airflow, QUORUM)
    run.answer("ada")
    assert run.advance(kill_after=1)
    old_link, _ = run.links("bob")
    assert run.submit(None, old_link, "Approve", {}).is_error
    assert run.answer("bob", channel="link").is_success
    run.advance()
    assert read_marks(run, "ada") == ["Asked", "Approved"]
    assert read_marks(run, "bob") == ["Asked", "Asked", "Approved"]


@pytest.mark.parametrize("scenario", [Scenario("task.approval", "Approve"), *mark_full(APPROVAL)], ids=str)
def test_a_retry_before_any_answer_cancels_nothing(airflow, scenario):
    run = start(airflow, scenario, remind_after=HOUR)
    airflow.clock.shift(HOUR)
    assert run.advance(kill_after=1)
    assert read_marks(run, "bob") == ["Asked", "Asked"]


@pytest.mark.parametrize("has_vote", [True, *mark_full(False)])
def test_a_retry_with_another_question_cancels_the_open_one(airflow, has_vote):
    run = start(airflow, QUORUM, body="Try {{ ti.try_number }}", remind_after=HOUR)
    if has_vote:
        run.answer("ada")
    airflow.clock.shift(HOUR)
    assert run.advance(kill_after=1)
    assert read_marks(run, "ada") == ["Asked", "Cancelled", "Asked"]


@pytest.mark.full
def test_a_retry_sends_a_new_link_through_the_notifier_of_a_step(airflow):
    step = EscalationStep(after=HOUR, users=["dan"], notifiers=RequestMail())
    run = Run(airflow, QUORUM, notifiers=None, escalation=[step])
    run.advance()
    airflow.clock.shift(HOUR)
    run.advance()
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert run.answer("dan", channel="link").is_success
