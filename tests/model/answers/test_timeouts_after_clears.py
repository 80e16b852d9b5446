"""Silence after a clear does not approve what the last decision has rejected or corrected."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import Param, task
from dev.payments import Payments, pay, review
from tests.model.history_pages import strip_markup
from tests.model.reviews import Review

from airflow_handoff.decorators import Question, ask
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

HOUR = timedelta(hours=1)
AUTOMATIC = {"response_timeout": HOUR, "on_timeout": "auto_approve"}
DEFAULTS = {"response_timeout": HOUR, "defaults": "Approve"}
QUORUM = {**AUTOMATIC, "required_approvals": 2}
REVISED = {**AUTOMATIC, "revise": lambda context, comment: Question(subject="Pay less?"), "max_rounds": 2}


def time_out(run):
    run.airflow.clock.shift(2 * HOUR)
    run.airflow.advance(run.dag_id)


def read_page(run, task_id, index=-1):
    path = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id={task_id}&map_index={index}"
    return strip_markup(run.airflow.call("ada", "GET", path).text)


def read_last_email(airflow):
    return " ".join(airflow.emails[-1].get_body(("plain",)).get_content().split())


@pytest.mark.parametrize("timeout", [AUTOMATIC, pytest.param(DEFAULTS, marks=pytest.mark.full)])
def test_silence_does_not_pay_an_excluded_row(airflow, timeout):
    rows = [{"id": "A"}, {"id": "B"}]
    users = {"assigned_users": ["ada"], "notifiers": RequestMail()}
    run = Review(airflow, rows, row_key="id", allow_exclude=True, **users, **timeout)
    run.approve("ada", excluded_rows={"B": "Paid in December"})
    run.clear("review", include_downstream=True)
    warning = "the request expires, because the same request was corrected before"
    assert warning in read_page(run, "review")
    assert warning in read_last_email(airflow)
    time_out(run)
    assert (run.state("review"), run.paid) == ("failed", [[{"id": "A"}]])


@pytest.mark.full
@pytest.mark.parametrize(
    ("arguments", "steps", "state"),
    [
        (AUTOMATIC, "ada rejects, clear", "failed"),
        (AUTOMATIC, "ada rejects, clear, wait, clear", "failed"),
        (AUTOMATIC, "ada corrects, clear", "failed"),
        (QUORUM, "ada corrects, wait, clear", "failed"),
        (QUORUM, "ada rejects, clear, bob approves", "failed"),
        (REVISED, "ada rejects, wait, clear", "failed"),
        (AUTOMATIC, "ada rejects, repair, clear", "success"),
        (AUTOMATIC, "ada corrects, repair, clear", "success"),
        (AUTOMATIC, "ada rejects, clear, bob approves, clear", "success"),
        (QUORUM, "ada corrects, bob approves, cleo approves, clear", "success"),
        ({**AUTOMATIC, "required_rejections": 2}, "ada rejects, clear", "success"),
        ({**AUTOMATIC, "required_rejections": 2}, "ada rejects, wait, clear", "success"),
        (DEFAULTS, "ada rejects, clear", "success"),
    ],
)
def test_only_a_standing_decision_about_the_same_data_stops_the_timeout(airflow, arguments, steps, state):
    data = {"amount": 100}
    answers = {"approves": ("Approve", 100), "corrects": ("Approve", 90), "rejects": ("Reject", 100)}

    def build():
        params = {"amount": Param(data["amount"], type="integer")}
        ApprovalOperator(task_id="ask", subject="Pay?", params=params, **arguments)

    run = Payments(airflow, build)
    for step in steps.split(", "):
        if step == "clear":
            assert run.clear("ask").is_success
        elif step == "wait":
            time_out(run)
        elif step == "repair":
            data["amount"] = 90
        else:
            user, verb = step.split()
            option, amount = answers[verb]
            body = {"options": [option], "data": {"amount": amount}, "comment": "Checked"}
            path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
            assert run.call(user, "POST", path, **body).is_success
    page = read_page(run, "ask")
    assert ("by then, the request expires" in page) == (state == "failed")
    time_out(run)
    assert run.state("ask") == state


@pytest.mark.full
def test_a_rejection_stops_only_the_timeout_of_its_own_call(airflow):
    def converse():
        return [
            ask(subject, options=["Approve", "Reject"], **DEFAULTS).choice for subject in ("Read?", "Pay?")
        ]

    run = Payments(airflow, lambda: task.asking(task_id="ask")(converse)())
    run.answer("ask", "Approve")
    run.answer("ask", "Reject")
    run.clear("ask")
    time_out(run)
    assert "was rejected before" in read_page(run, "ask")
    time_out(run)
    assert run.state("ask") == "failed"


@pytest.mark.full
@pytest.mark.compat
def test_a_rejection_follows_its_item_to_a_new_index(airflow):
    items = ["A"]
    list_items = task(task_id="list_items")(lambda: items)
    approval = review.override(assigned_users=["ada"], notifiers=RequestMail(), **AUTOMATIC)
    run = Payments(airflow, lambda: approval.expand(invoice=list_items()))
    run.answer("review", "Reject", index=0)
    items.insert(0, "N")
    assert run.call("rita", "POST", f"{run.path}/clear", dry_run=False).is_success
    assert "was rejected before" in read_last_email(airflow)
    time_out(run)
    assert [run.state("review", index) for index in (0, 1)] == ["success", "failed"]


@pytest.mark.full
def test_the_notice_does_not_credit_an_item_with_the_work_of_another(airflow):
    items = ["A", "B"]
    list_items = task(task_id="list_items")(lambda: items)
    run = Payments(airflow, lambda: pay.expand(value=review.expand(invoice=list_items())))
    for index in (0, 1):
        run.answer("review", "Approve", index=index)
    items[0] = "N"
    assert run.call("rita", "POST", f"{run.path}/clear", dry_run=False).is_success
    new_page, old_page = (read_page(run, "review", index) for index in (0, 1))
    assert "You approved a request with different content" in new_page
    assert "You approved it" in old_page
    assert "may be repeated" not in new_page + old_page


@pytest.mark.parametrize(("amount", "paid"), [(420, []), pytest.param(399, [399], marks=pytest.mark.full)])
@pytest.mark.parametrize("decider", ["timeout", "rule"])
def test_another_subject_does_not_make_a_rejected_result_new(airflow, decider, amount, paid):
    data = {"amount": 420, "time": "09:00"}
    arguments = AUTOMATIC if decider == "timeout" else {"approve_if": lambda _: data["time"] != "09:00"}

    def compute():
        return Question(subject=f"Pay, as of {data['time']}?", result=data["amount"])

    run = Payments(airflow, lambda: pay(task.approval(task_id="review", **arguments)(compute)()))
    run.answer("review", "Reject")
    data.update(amount=amount, time="10:00")
    run.clear("review", include_downstream=True)
    time_out(run)
    assert run.paid == paid
