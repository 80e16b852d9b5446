"""An answer counts if it arrives in time, and no answer overtakes an earlier one."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest
from airflow.models import Log
from airflow.utils.session import create_session
from sqlalchemy import select
from tests.model.delayed_answers import (
    MINUTE,
    finish_answer,
    no_call_is_left,  # noqa: F401
    prepare_answer,
    send_delayed_answer,
    start_counting_run,
    start_pending_run,
)
from tests.model.scenarios import APPROVAL, CALLBACK, TIMEOUT
from tests.tiers import mark_full

from airflow_handoff._store.answers import can_resume_with_event
from airflow_handoff.operators.hitl import Question


def tickets(run):
    query = select(Log).filter_by(dag_id=run.dag_id, event="handoff_ticket").order_by(Log.id)
    with create_session() as session:
        return [(entry.owner, "released" in json.loads(entry.extra)) for entry in session.scalars(query)]


@pytest.fixture
def impatient(monkeypatch):
    """A delayed answer gets 425 at once."""
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)


def test_a_late_vote_is_refused(airflow):
    """A signed link expires at the deadline."""
    run = start_pending_run(airflow, APPROVAL, on_timeout="reject")
    airflow.clock.shift(TIMEOUT + MINUTE)
    for channel in ("rest", "airflow", "page", "slack"):
        response = run.answer("ada", channel=channel)
        assert (response.status_code, "after the deadline" in response.text) == (409, True), channel
    run.advance()
    assert (run.received, run.state("pay"), tickets(run)) == ([], "skipped", [])


@pytest.mark.full
def test_late_vote_does_not_wait_for_the_task_that_applies_the_timeout(airflow):
    run = start_pending_run(airflow, APPROVAL, on_timeout="reject")
    airflow.clock.shift(TIMEOUT + MINUTE)
    assert airflow.schedule(run.dag_id)
    assert finish_answer(prepare_answer(run, "ada")) == 409


@pytest.mark.parametrize("channel", ["airflow", *mark_full("link", "slack")])
def test_an_approval_cannot_overtake_a_delayed_rejection(airflow, channel):
    run = start_counting_run(airflow)
    veto, approval = (
        send_delayed_answer(run, "bob", "Reject", channel=channel),
        send_delayed_answer(run, "cleo"),
    )
    run.advance()
    assert not approval.resume()
    assert (finish_answer(veto), finish_answer(approval)) == (200, 409)
    run.advance()
    assert (run.received, run.state("pay")) == ([], "skipped")
    assert tickets(run) == [("bob", False), ("cleo", False), ("bob", True), ("cleo", True)]


def test_answer_that_could_be_stored_at_once_waits_for_a_delayed_one(airflow):
    run = start_counting_run(airflow)
    veto = send_delayed_answer(run, "bob", "Reject")
    run.advance()
    approval = send_delayed_answer(run, "cleo")
    assert (finish_answer(veto), finish_answer(approval)) == (200, 409)


@pytest.mark.full
def test_answers_that_need_not_wait_take_no_ticket(airflow):
    run = start_pending_run(airflow)
    run.approve()
    assert (len(run.received), tickets(run)) == (1, [])


@pytest.mark.parametrize("user", ["dan", "rita"], ids=["not assigned", "requester"])
@pytest.mark.full
def test_user_who_may_not_answer_takes_no_ticket(airflow, user):
    run = start_counting_run(airflow)
    denied = send_delayed_answer(run, user, "Reject")
    run.advance()
    assert (run.answer("bob").status_code, tickets(run)) == (200, [])
    assert finish_answer(denied) == 409


def test_invalid_answer_releases_its_ticket(airflow):
    run = start_counting_run(airflow)
    invalid, valid = send_delayed_answer(run, "bob", "Perhaps"), send_delayed_answer(run, "cleo")
    run.advance()
    assert (finish_answer(invalid), finish_answer(valid)) == (400, 200)


def test_retry_keeps_its_place(airflow, impatient):
    run = start_counting_run(airflow)
    assert [run.answer(*one).status_code for one in (("bob", "Reject"), ("cleo",), ("bob", "Reject"))] == [
        425
    ] * 3
    run.advance()
    assert [run.answer(*one).status_code for one in (("cleo",), ("bob", "Reject"), ("cleo",))] == [
        425,
        200,
        409,
    ]


@pytest.mark.parametrize(("lifetime", "expected"), [(600, 425), (0, 200)])
def test_abandoned_ticket_expires_by_the_clock_of_the_database(
    airflow, impatient, monkeypatch, lifetime, expected
):
    monkeypatch.setattr("airflow_handoff.server.services.answers.tickets.RETRY_WINDOW_SECONDS", lifetime)
    run = start_counting_run(airflow)
    assert run.answer("bob", "Reject").status_code == 425
    run.advance()
    airflow.clock.shift(timedelta(hours=1))
    assert run.answer("cleo").status_code == expected


@pytest.mark.full
def test_deleted_ticket_is_taken_again(airflow):
    run = start_counting_run(airflow)
    veto = send_delayed_answer(run, "bob", "Reject")
    run.delete_audit_log()
    approval = send_delayed_answer(run, "cleo")
    assert not veto.resume()
    run.advance()
    assert not approval.resume()
    assert (finish_answer(veto), finish_answer(approval)) == (200, 409)


@pytest.mark.full
def test_ticket_of_a_cleared_attempt_holds_no_place(airflow, impatient):
    run = start_counting_run(airflow)
    assert run.answer("bob", "Reject").status_code == 425
    run.clear()
    run.advance()
    assert run.answer("cleo").status_code == 200


@pytest.mark.parametrize("channel", ["page", *mark_full("rest")])
def test_vote_in_time_counts_however_late_it_is_processed(airflow, channel):
    run = start_counting_run(airflow, on_timeout="reject")
    vote = send_delayed_answer(run, "bob", channel=channel)
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert (run.state(), finish_answer(vote)) == ("pending", 200)
    run.advance()
    assert len(run.received) == 1


@pytest.mark.full
def test_veto_in_time_prevents_automatic_approval(airflow):
    run = start_counting_run(airflow, on_timeout="auto_approve")
    veto = send_delayed_answer(run, "bob", "Reject")
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert finish_answer(veto) == 200
    run.advance()
    assert (run.received, run.state("pay")) == ([], "skipped")


def test_answer_in_time_replaces_the_defaults_that_airflow_has_applied(airflow):
    if not can_resume_with_event():
        pytest.skip("before Airflow 3.3, the API server cannot resume a task on SQLite")
    run = start_pending_run(airflow, APPROVAL, defaults="Approve")
    assert run.reassign("ada", "dan").status_code == 200
    assert run.state() == "scheduled"
    veto = run.act_while_running(lambda: send_delayed_answer(run, "bob", "Reject"))
    airflow.clock.shift(TIMEOUT + MINUTE)
    assert airflow.schedule(run.dag_id)
    assert not veto.resume()
    run.advance()
    assert finish_answer(veto) == 200
    run.advance()
    assert (run.received, run.state("pay")) == ([], "skipped")


@pytest.mark.full
def test_timeout_applies_after_the_last_delayed_vote(airflow):
    run = start_counting_run(
        airflow, required_approvals=2, required_rejections=2, on_timeout="fail", retries=0
    )
    vote = send_delayed_answer(run, "bob", "Reject")
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert (run.answer("cleo").status_code, finish_answer(vote)) == (409, 200)
    airflow.clock.shift(MINUTE)
    run.advance()
    assert run.state() == "failed"


@pytest.mark.parametrize(
    ("option", "quantity", "expected"), [(None, 3, 200), (None, 4, 409), ("Reject", 3, 409)]
)
@pytest.mark.full
def test_only_an_identical_retry_keeps_its_arrival_time(airflow, impatient, option, quantity, expected):
    run = start_counting_run(airflow, on_timeout="reject")
    assert run.answer("bob", quantity=3).status_code == 425
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert run.answer("bob", option, quantity).status_code == expected


@pytest.mark.full
def test_late_vote_waits_without_a_ticket(airflow):
    run = start_counting_run(airflow, on_timeout="reject")
    airflow.clock.shift(TIMEOUT + MINUTE)
    vote = send_delayed_answer(run, "bob")
    run.advance()
    assert (finish_answer(vote), run.state("pay"), tickets(run)) == (409, "skipped", [])
    assert "has timed out" in vote.result.result().text


@pytest.mark.full
def test_vote_counts_if_a_slow_notifier_moves_the_deadline_past_it(airflow):
    waiting = []

    def notify(context):
        if slow:
            airflow.clock.shift(3 * MINUTE)
            waiting.append(send_delayed_answer(run, "bob", quantity=4, channel="page"))

    slow = False
    run = start_pending_run(airflow, notifiers=[notify], response_timeout=2 * MINUTE, on_timeout="reject")
    slow = True
    assert run.answer("ada", quantity=4).status_code == 200
    run.advance()
    assert (tickets(run), finish_answer(waiting[0])) == ([], 200)


@pytest.mark.full
def test_revision_starts_a_new_deadline(airflow):
    revised = Question(subject="Pay less?", options=("Approve", "Reject"))
    run = start_pending_run(airflow, APPROVAL, revise=lambda *_: revised, max_rounds=2)
    assert run.answer("ada", "Reject").status_code == 200
    airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    assert run.answer("ada").status_code == 200


def test_late_callback_is_not_accepted(airflow):
    run = start_pending_run(airflow, CALLBACK, retries=0)
    airflow.clock.shift(TIMEOUT + MINUTE)
    assert [run.answer("ada", status).status_code for status in ("progress", "success")] == [409, 409]
    run.advance()
    assert (run.state(), run.received) == ("failed", [])


@pytest.mark.parametrize("status_", ["success", "progress"])
@pytest.mark.full
def test_callback_before_the_deadline_that_progress_has_moved_counts(airflow, status_):
    run = start_pending_run(airflow, CALLBACK, retries=0)
    airflow.clock.shift(TIMEOUT / 2)
    assert run.answer("ada", "progress").is_success
    airflow.clock.shift(TIMEOUT - MINUTE)
    assert airflow.schedule(run.dag_id), "the first deadline resumes the task"
    callback = run.act_while_running(lambda: send_delayed_answer(run, "ada", status_, 5))
    airflow.clock.shift(2 * MINUTE)
    run.advance()
    assert finish_answer(callback) < 300
    airflow.clock.shift(MINUTE)
    run.advance()
    assert run.state() == ("success" if status_ == "success" else "pending")
    assert tickets(run) == [("olaf", False), ("olaf", True)]  # An unsigned callback is sent by an Op.


@pytest.mark.full
def test_tickets_are_not_in_the_history_the_timeline_or_the_export(airflow):
    run = start_counting_run(airflow)
    veto, approval = send_delayed_answer(run, "bob", "Reject"), send_delayed_answer(run, "cleo")
    run.advance()
    assert (finish_answer(veto), finish_answer(approval)) == (200, 409)
    run.advance()
    urls = (
        f"/handoff/v1/audit?dag_id={run.dag_id}",
        f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask",
    )

    def pages():
        responses = [airflow.call("admin", "GET", url) for url in urls]
        assert [response.status_code for response in responses] == [200] * len(urls)
        return [(response.text.count("cleo"), "ticket" in response.text) for response in responses]

    with_tickets = pages()
    with create_session() as session:
        session.query(Log).filter_by(event="handoff_ticket").delete()
    assert pages() == with_tickets
