"""The status of a run has an outcome that a caller can act on, and names a request that never decided."""

from __future__ import annotations

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, task, task_group
from dev.payments import Payments, add_step, pay, review
from tests.model.run import Forms, Run
from tests.model.scenarios import APPROVAL

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator


def do_nothing():
    pass


def test_run_with_a_teardown_that_is_marked_as_failed_names_its_request(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        prepare, pay, clean_up = (task(task_id=name)(do_nothing)() for name in ("prepare", "pay", "clean_up"))
        (
            prepare
            >> ApprovalOperator(task_id="ask", subject="Pay?")
            >> pay
            >> clean_up.as_teardown(setups=prepare)
        )
    run.replace_dag(dag)
    run.advance()
    run.ok("admin", "PATCH", run.path, state="failed")
    run.advance()
    status = run.ok("admin", "GET", run.handoff_path)
    assert (status["status"], run.state()) == ("Completed", "failed")
    assert (status["error"]["code"], status["error"]["approval_key"]) == ("TaskFailed", "ask")


def read_outcome(run):
    status = run.call("admin", "GET", f"/handoff/v1/dags/{run.dag_id}/runs/R").json()
    return status["outcome"], status["comment"]


def add_approvals(*names):
    return [ApprovalOperator(task_id=name, subject="Pay?", comment=True) for name in names]


@pytest.mark.parametrize(
    ("rejecting", "approving"),
    [("finance", "legal"), pytest.param("legal", "finance", marks=pytest.mark.full)],
)
def test_one_rejection_is_the_outcome_of_the_run(airflow, rejecting, approving):
    run = Payments(airflow, lambda: add_approvals("finance", "legal") >> pay(420))
    run.answer(approving, "Approve", comment="Fine")
    assert read_outcome(run) == (None, None)
    run.answer(rejecting, "Reject", comment="Too much")
    assert read_outcome(run) == ("rejected", "Too much")


@pytest.mark.compat
@pytest.mark.parametrize(
    ("summary", "expected"),
    [
        ({"require": "any"}, "approved"),
        pytest.param({}, "rejected", marks=pytest.mark.full),
        pytest.param({"of": "finance"}, "rejected", marks=pytest.mark.full),
    ],
)
def test_summary_decides_for_the_approvals_that_it_counts(airflow, summary, expected):
    def build():
        add_approvals("finance", "legal") >> ApprovalSummaryOperator(task_id="summary", **summary) >> pay(420)

    run = Payments(airflow, build)
    run.answer("finance", "Approve")
    assert read_outcome(run)[0] is None
    run.answer("legal", "Reject")
    assert read_outcome(run)[0] == expected


def test_one_rejected_item_rejects_the_batch(airflow):
    run = Payments(airflow, lambda: pay.expand(value=review.expand(invoice=[*"ABC"])))
    for index, option in enumerate(("Reject", "Approve", "Approve")):
        run.answer("review", option, index=index)
    assert read_outcome(run)[0] == "rejected"


def test_run_is_not_approved_before_its_last_approval_has_asked(airflow):
    def build():
        finance, legal = add_approvals("finance", "legal")
        finance >> add_step("prepare", retries=1, pre_execute=lambda _: 1 / 0) >> legal

    run = Payments(airflow, build)
    run.answer("finance", "Approve")
    assert (run.state("prepare"), read_outcome(run)[0]) == ("up_for_retry", None)


def test_approval_that_is_marked_as_skipped_is_not_approved(airflow):
    run = Payments(airflow, lambda: add_approvals("finance", "legal") >> pay(420))
    run.mark("finance", "skipped")
    run.answer("legal", "Approve")
    assert read_outcome(run)[0] is None


def test_withdrawal_is_the_outcome_as_on_the_page(airflow):
    """Without notifications, the task does not resume, and so reports nothing."""
    run = Payments(airflow, lambda: add_approvals("finance") >> pay(420))
    page = airflow.call("rita", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=finance").text
    action, values = next(form for form in Forms(page).forms if "/withdraw" in form[0])
    airflow.call("rita", "POST", action, data=values)
    airflow.advance(run.dag_id)
    assert read_outcome(run)[0] == "withdrawn"


@pytest.mark.compat
def test_rejection_of_the_standard_operator_counts(airflow):
    run = Payments(
        airflow,
        lambda: [standard.ApprovalOperator(task_id="finance", subject="Pay?"), *add_approvals("legal")],
    )
    run.answer("finance", "Reject")
    run.answer("legal", "Approve")
    assert read_outcome(run)[0] == "rejected"


@pytest.mark.skipif(not HAS_REGIONS, reason="Loops require Airflow 3.4.")
def test_later_round_decides_for_an_earlier_one(airflow):
    @task_group(group_id="round")
    def ask():
        ApprovalOperator(task_id="ask", subject="Pay?", on_reject="continue")

    run = Payments(airflow, lambda: ask.loop(max_iterations=2))
    for option in ("Reject", "Approve"):
        run.call("ada", "POST", f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/round.ask", options=[option])
    assert read_outcome(run)[0] == "approved"
