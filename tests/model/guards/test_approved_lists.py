"""One approval releases a list, and the next task expands over it."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import task_group
from dev.payments import Payments, add_step, invoices, pay, review

from airflow_handoff.operators.hitl import ApprovalSummaryOperator

pytestmark = pytest.mark.full

ITEMS = ["A", "B", "C"]


@task_group(prefix_group_id=False)
def each(item):
    pay(item)


EXPANSIONS = {
    "expand": lambda approved: pay.expand(value=approved),
    "expand_kwargs": lambda approved: pay.expand_kwargs(approved.map(lambda item: {"value": item})),
    "product": lambda approved: pay.expand(value=approved, copy=[1]),
    "zip": lambda approved: pay.expand(value=approved.zip(approved)),
    "task group": lambda approved: each.expand(item=approved),
}
#: The arguments of the approval, and the states of the approval and the payment after a rejection.
REJECTIONS = {
    "skip": ({}, "success", "skipped"),
    "skip all": ({"ignore_downstream_trigger_rules": True}, "success", "skipped"),
    "branch": ({"on_reject": "branch:archive"}, "success", "skipped"),
    "fail": ({"fail_on_reject": True, "retries": 1}, "failed", "upstream_failed"),
}


def start(airflow, expand, **arguments):
    def build():
        approved = review.override(**arguments)(invoices())
        expand(approved)
        approved >> add_step("archive")

    return Payments(airflow, build)


@pytest.mark.parametrize("rejection", REJECTIONS)
@pytest.mark.parametrize("expansion", EXPANSIONS)
def test_rejection_has_its_usual_effect(airflow, expansion, rejection):
    """Airflow fails a task that returns nothing to expand over."""
    arguments, approval, payment = REJECTIONS[rejection]
    run = start(airflow, EXPANSIONS[expansion], **arguments)
    run.answer("review", "Reject")
    assert (run.state("review"), run.state("pay"), run.paid) == (approval, payment, [])
    assert (run.state("archive") == "success") == (rejection == "branch")


@pytest.mark.parametrize(
    ("between", "arguments", "payment"),
    [
        (lambda: ApprovalSummaryOperator(task_id="between"), {}, "skipped"),
        (lambda: add_step("between"), {"on_reject": "branch:between"}, "upstream_failed"),
    ],
    ids=["summary", "rejection branch"],
)
def test_rejection_succeeds_if_it_has_nothing_to_skip(airflow, between, arguments, payment):
    """The summary decides on the payment. After the branch, it has nothing to expand over."""

    def build():
        approved = review.override(**arguments)(invoices())
        approved >> between() >> pay.expand(value=approved)

    run = Payments(airflow, build)
    run.answer("review", "Reject")
    assert [run.state(name) for name in ("review", "between", "pay")] == ["success", "success", payment]
    assert run.paid == []


def test_timeout_rejects(airflow):
    run = start(airflow, EXPANSIONS["expand"], response_timeout=timedelta(hours=1), on_timeout="reject")
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.state("review"), run.state("pay")) == ("success", "skipped")


def test_each_decision_after_a_clear_applies(airflow):
    run = start(airflow, EXPANSIONS["expand"])
    for option, paid in (("Reject", []), ("Approve", ITEMS), ("Reject", ITEMS)):
        run.answer("review", option)
        assert (run.state("review"), sorted(run.paid)) == ("success", paid)
        assert airflow.call("admin", "GET", run.path).json()["state"] == "success"
        run.clear("review", include_downstream=True)
