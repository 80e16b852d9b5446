"""A User cannot take the path around an approval, and what the Dag itself does stays the same."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.models import Log
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import task, task_group
from airflow.utils.session import create_session
from dev.payments import Payments, add_step, invoices, pay
from sqlalchemy import delete
from tests.model.generated.conditions import BranchOfficeCheck, Threshold

from airflow_handoff.operators.hitl import ApprovalOperator

MIN_ONE = "none_failed_min_one_success"
join = pay.override(trigger_rule=MIN_ONE)
SKIP_AFTER_AN_HOUR = {"response_timeout": timedelta(hours=1), "on_timeout": "skip"}


def ask(task_id="ask", **arguments):
    return ApprovalOperator(task_id=task_id, subject="Pay?", **arguments)


def choose(*task_ids):
    return task.branch(task_id="choose")(lambda: list(task_ids))()


def add_two_paths(branch, value="A"):
    payment = join(value)
    branch >> ask() >> add_step("prepare") >> payment
    branch >> add_step("auto") >> payment


def add_shortcut(**arguments):
    branch, payment = choose("ask"), join("A")
    branch >> ask(**arguments) >> payment
    branch >> payment


@pytest.mark.full
def test_only_an_op_opens_the_chosen_path_with_a_mark(airflow):
    run = Payments(airflow, lambda: add_two_paths(choose("ask")))
    run.mark("prepare")
    assert (run.paid, run.state("pay")) == ([], "failed")
    assert "ask is still pending" in run.note("pay")
    run.mark("ask", user="olaf")
    assert run.paid == ["A"]


@pytest.mark.parametrize(
    ("operator", "option", "paid"),
    [
        (Threshold, "Reject", []),
        pytest.param(Threshold, "Approve", ["A"], marks=pytest.mark.full),
    ],
)
def test_a_failed_branch_that_is_marked_has_chosen_the_approval(airflow, operator, option, paid):
    run = Payments(airflow, lambda: add_two_paths(operator(task_id="choose", python_callable=lambda: 1 / 0)))
    run.mark("choose")
    run.answer("ask", option)
    assert (run.state("auto"), run.paid) == ("success", paid)


@pytest.mark.full
@pytest.mark.parametrize(
    "add_branch",
    [
        lambda: choose("ask", "auto"),
        lambda: BranchOfficeCheck(task_id="choose", python_callable=lambda: True, do_xcom_push=False),
    ],
    ids=["both paths", "short circuit"],
)
def test_a_join_runs_after_a_rejection_if_another_path_was_taken(airflow, add_branch):
    run = Payments(airflow, lambda: add_two_paths(add_branch()))
    run.answer("ask", "Reject")
    assert run.paid == ["A"]


@pytest.mark.full
def test_a_skipped_branch_does_not_take_back_its_choice(airflow):
    def build():
        total = invoices()
        total >> choose("ask") >> ask() >> join(total)

    run = Payments(airflow, build)
    run.mark("choose", "skipped")
    run.clear("ask", "pay")
    assert (run.state("ask"), run.state("pay"), run.paid) == ("skipped", "skipped", [])


@pytest.mark.full
def test_a_new_input_needs_a_new_choice(airflow):
    def build():
        total, branch = invoices(), choose("auto")
        total >> branch
        add_two_paths(branch, total)

    run = Payments(airflow, build)
    response = run.clear("invoices", "pay")
    assert (response.status_code, "Also clear ask, choose" in response.text) == (409, True)
    assert run.clear("invoices", include_downstream=True).status_code == 200
    assert len(run.paid) == 2


def add_indirect_join():
    last = ask(supersede=True, fail_on_reject=True) >> add_step("prepare")
    last >> EmptyOperator(task_id="join", trigger_rule="none_failed") >> pay("A")


def add_join_with_an_earlier_parent():
    earlier, payment = add_step("earlier"), pay.override(trigger_rule="none_failed_min_one_success")("A")
    earlier >> ask(supersede=True) >> add_step("prepare") >> payment
    earlier >> payment


@pytest.mark.parametrize(
    ("build", "state"),
    [
        (lambda: add_shortcut(supersede=True), "skipped"),
        (add_join_with_an_earlier_parent, "skipped"),
        pytest.param(add_indirect_join, "upstream_failed", marks=pytest.mark.full),
    ],
)
def test_a_superseded_run_does_not_pay(airflow, build, state):
    run = Payments(airflow, build)
    runs = run.path.removesuffix("/R")
    run.call("rita", "POST", runs, dag_run_id="S", logical_date=None)
    run.call("ada", "PATCH", f"{runs}/S/taskInstances/ask/-1/hitlDetails", chosen_options=["Approve"])
    if run.state("ask") == "pending":  # With SQLite before Airflow 3.3, it ends when it next resumes.
        run.answer("ask", "Approve")
    assert (run.paid, run.state("pay")) == (["A"], state)
    if state == "skipped":  # Otherwise Airflow has stopped it, because fail_on_reject fails the request.
        assert "ask was superseded" in run.note("pay")
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=run.dag_id))
    run.clear("pay")
    assert run.paid == ["A"]


def test_marking_the_chosen_approval_as_skipped_does_not_bypass_it(airflow):
    def build():
        branch, payment = choose("ask"), pay.override(trigger_rule="none_failed")("A")
        branch >> ask(fail_on_reject=True) >> add_step("prepare") >> payment
        branch >> add_step("auto") >> payment

    run = Payments(airflow, build)
    assert run.mark("ask", "skipped").is_success
    assert (run.state("ask"), run.paid) == ("skipped", [])


@pytest.mark.full
def test_a_timeout_that_skips_bypasses_the_approval(airflow):
    run = Payments(airflow, lambda: add_shortcut(**SKIP_AFTER_AN_HOUR))
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert run.paid == ["A"]


@pytest.mark.full
def test_each_item_of_a_mapped_group_has_its_own_choice(airflow):
    @task_group(prefix_group_id=False)
    def each(item):
        branch = task.branch(task_id="choose")(lambda item: "auto" if item == "B" else "ask")(item)
        add_two_paths(branch, item)

    run = Payments(airflow, lambda: each.expand(item=invoices()))
    run.answer("ask", "Reject", index=0)
    run.answer("ask", "Approve", index=2)
    if run.state("ask", 1) == "pending":  # On Airflow 3.2 and 3.3, a branch skips nothing in a mapped group.
        run.answer("ask", "Approve", index=1)
    assert sorted(run.paid) == ["B", "C"]
