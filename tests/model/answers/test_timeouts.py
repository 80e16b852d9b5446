"""A timeout continues the run only if users could object. Files and deliveries have their own tests."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.models.log import Log
from airflow.sdk import Param
from airflow.utils.session import create_session
from dev.payments import Payments, pay
from sqlalchemy import delete
from tests.model.reviews import Review
from tests.model.timeouts import AUTO_APPROVE, DUE, time_out

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator

RETRY = {"retries": 1, "retry_delay": 0}


def clean_log_and_retry(run, task_id):
    """Do what ``airflow db clean`` does for one Dag, and lose the task's state."""
    run.airflow.clock.shift(timedelta(minutes=10))
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=run.dag_id))
        ti = session.merge(run.airflow.task_instance(run.dag_id, task_id))
        ti.state = "running"
    run.airflow._fail_if_unfinished(ti.id)
    run.airflow.advance(run.dag_id)
    assert run.state(task_id) == "pending"


@pytest.mark.compat
def test_a_cleaned_log_stops_the_timeout_of_a_retry(airflow):
    run = Review(airflow, {"amount": 4200}, edit=True, required_approvals=2, **AUTO_APPROVE, **RETRY)
    run.approve("ada", amount=42)
    clean_log_and_retry(run, "review")
    time_out(run)
    assert (run.paid, "the audit log was cleaned" in str(airflow.last_error)) == ([], True)


def test_an_operator_with_standard_arguments_keeps_its_default(airflow):
    arguments = {"subject": "Pay?", "params": {"amount": Param(4200)}, "defaults": "Approve", **DUE, **RETRY}
    run = Payments(airflow, lambda: pay(ApprovalOperator(task_id="ask", **arguments).output))
    clean_log_and_retry(run, "ask")
    time_out(run)
    assert len(run.paid) == 1


@pytest.mark.parametrize(
    ("drafts", "paid"),
    [
        ("A", []),
        ("BA", []),
        pytest.param("BC", ["C"], marks=pytest.mark.full),
    ],
)
@pytest.mark.parametrize("is_retried", [False, True])
def test_a_timeout_does_not_release_a_rejected_result(airflow, drafts, paid, is_retried):
    def revise(context, comment):
        return Question(result=comment, body=f"After {comment}")

    run = Review(airflow, "A", revise=revise, max_rounds=3, **AUTO_APPROVE, **RETRY)
    for number, draft in enumerate(drafts, start=1):
        body = {"options": ["Reject"], "comment": draft}
        airflow.call("ada", "POST", f"{run.api}/answer/review", json=body).raise_for_status()
        airflow.advance(run.dag_id, kill_after=1 if is_retried and number == len(drafts) else None)
    assert ("the same draft was rejected" in run.open("bob").text) == (not paid)
    time_out(run)
    assert (run.state("review"), run.paid) == ("success" if paid else "failed", paid)


@pytest.mark.parametrize(("body", "state"), [("Old", "failed"), ("New", "success")])
def test_a_timeout_does_not_approve_a_rejected_question(airflow, body, state):
    rounds = {"revise": lambda context, comment: Question(body=body), "max_rounds": 2, **AUTO_APPROVE}
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Send?", body="Old", **rounds))
    run.answer("ask", "Reject", comment="Shorter")
    time_out(run)
    assert run.state("ask") == state


@pytest.mark.parametrize(
    ("increase", "paid"), [(0, []), pytest.param(1, [{"n": 91}], marks=pytest.mark.full)]
)
@pytest.mark.parametrize("is_retried", [False, True])
def test_a_timeout_does_not_release_a_correction_that_was_rejected(airflow, increase, paid, is_retried):
    def revise(context, comment, review):
        return Question(result={"n": review.result["n"] + increase})

    rounds = {"revise": revise, "max_rounds": 2, **AUTO_APPROVE, **RETRY}
    run = Review(airflow, {"n": 900}, edit=True, required_approvals=2, **rounds)
    run.approve("ada", n=90)
    body = {"options": ["Reject"], "comment": "Too low"}
    airflow.call("bob", "POST", f"{run.api}/answer/review", json=body).raise_for_status()
    airflow.advance(run.dag_id, kill_after=1 if is_retried else None)
    assert run.state("review") == "pending"
    time_out(run)
    assert run.paid == paid
