"""What approvers are sent after a retry or a clear."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, RESULT_QUORUM, Scenario
from tests.tiers import mark_full

from airflow_handoff.decorators import Question
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import EscalationStep, HITLOperator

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


@pytest.mark.full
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


OUTDATED = "Asked again. Processing failed after the last answer, so that answer does not apply."


def list_notices(run, user="ada"):
    """Return whether the page, the signed link, the inbox, the API and the last email have the notice."""
    call = run.airflow.call
    texts = [
        call(user, "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text,
        call(None, "GET", run.links(user)[-1]).text,
        call(user, "GET", f"/handoff/inbox?view=all&dag={run.dag_id}").text,
        str(run.request()),
        [email for email in run.airflow.emails if user in email["To"]][-1].get_body("plain").get_content(),
    ]
    return {OUTDATED in text for text in texts}


@pytest.mark.parametrize("quorum", [1, pytest.param(2, marks=pytest.mark.full)])
def test_a_retry_with_another_draft_says_that_the_answer_does_not_apply(airflow, quorum):
    run = start(airflow, RESULT_QUORUM, required_approvals=quorum, body="Draft {{ ti.try_number }}")
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert list_notices(run) == {True}
    assert [email for email in airflow.emails if "ada" in email["To"]][-1]["Subject"] == "[Asked again] Pay?"
    run.approve(*("ada", "bob")[:quorum])
    assert len(run.received) == 1


@pytest.mark.full
def test_a_retry_that_recovers_a_correction_does_not_ask_again(airflow):
    run = start(airflow, RESULT_QUORUM, required_approvals=3)
    run.answer("ada")
    run.advance()
    run.answer("bob", quantity=2)
    assert run.advance(kill_after=1)
    assert list_notices(run, "cleo") == {False}


def test_a_retry_that_restores_a_round_does_not_ask_again(airflow):
    scenario = Scenario("task.approval", "Approve", "Reject")
    run = start(airflow, scenario, revise=lambda context, comment: Question(result={"quantity": 1}))
    run.ok("ada", "POST", f"{run.handoff_path}/answer/ask", options=["Reject"], comment="Shorter, please.")
    assert run.advance(kill_after=1)
    assert list_notices(run) == {False}
    run.approve("ada")
    assert run.received == [{"quantity": 1}]


@pytest.mark.parametrize(
    ("body", "note"),
    [
        ("Draft {{ ti.try_number }}", "not counted · attempt 1"),
        pytest.param("Draft", "attempt 1 · counted in attempt 2", marks=pytest.mark.full),
    ],
)
def test_the_timeline_says_whether_a_retry_has_counted_an_answer(airflow, monkeypatch, body, note):
    """The first attempt has recorded its outcome before it fails."""

    def fail_once(self, context, result=None):
        if context["ti"].try_number == 1:
            raise ConnectionError

    monkeypatch.setattr(HITLOperator, "post_execute", fail_once)
    run = start(airflow, APPROVAL, body=body)
    run.approve("ada")
    for _ in ("before the next answer", "after it"):
        page = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
        assert re.findall("(?:not counted · )?attempt 1(?: · [a-z ]+ 2)?", page) == [note]
        run.answer("bob")
        run.advance()
