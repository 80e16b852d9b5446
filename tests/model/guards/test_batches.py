"""The work of a batch runs only for approved items, nothing starts early, and its report runs."""

from __future__ import annotations

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import task, task_group
from dev.payments import add_step, invoices, pay, review
from tests.model.batches import (
    BOUNCING,
    ITEMS,
    MIN_ONE,
    SHAPES,
    Batch,
    ask_each,
    build_group,
    report,
    with_report,
)
from tests.model.next_steps import read_sentences
from tests.tiers import mark_full

from airflow_handoff.operators.hitl import ApprovalSummaryOperator

pytestmark = pytest.mark.filterwarnings("ignore:Dag .*:UserWarning")


# -- Nothing starts early


@pytest.mark.parametrize(
    "add_barrier",
    [
        pytest.param(lambda: add_step("barrier", trigger_rule="all_done"), marks=pytest.mark.compat),
        lambda: EmptyOperator(task_id="barrier"),
        *mark_full(
            lambda: add_step("barrier"), lambda: EmptyOperator(task_id="barrier", trigger_rule="all_done")
        ),
    ],
)
def test_task_after_a_shared_step_waits_for_all_items(airflow, add_barrier):
    def build():
        ask_each() >> add_barrier() >> [add_step("apply", trigger_rule="all_done"), pay("all")]

    run = Batch(airflow, build)
    run.decide("ny")
    assert run.state("apply") is None
    run.decide("--y")
    assert (run.state("apply"), run.state("pay"), run.paid) == ("success", "skipped", [])


def test_skipped_item_does_not_start_the_task_after_a_total(airflow):
    def build():
        (
            ask_each()
            >> pay.expand(value=ITEMS)
            >> add_step("total")
            >> add_step("end", trigger_rule="none_failed")
        )

    run = Batch(airflow, build)
    run.decide("ny")
    assert run.state("end") is None
    run.decide("--y")
    assert (run.state("end"), sorted(run.paid)) == ("success", ["B", "C"])


def test_marking_a_shared_step_as_skipped_starts_no_task_that_a_rejection_stops(airflow):
    def build():
        approval = ask_each(ignore_downstream_trigger_rules=True)
        approval >> add_step("prepare") >> pay.override(trigger_rule="none_failed")("all")

    run = Batch(airflow, build)
    assert run.mark("prepare", "skipped").is_success
    assert (run.state("pay"), run.paid) == ("failed", [])


# -- An item's work needs its approval


def build_behind_a_shared_step():
    [ask_each() >> add_step("step"), add_step("daily")] >> pay.override(trigger_rule=MIN_ONE).expand(
        value=ITEMS
    )


def build_behind_a_policy():
    ask_each(reject_policy="all") >> add_step("step") >> pay.expand(value=ITEMS)


def build_behind_a_cleanup():
    @task_group(prefix_group_id=False)
    def each(item):
        ask = review.override(task_id="ask")(item)
        ask >> add_step("book") >> add_step("clean_up", trigger_rule="all_done") >> pay(item)

    each.expand(item=ITEMS)


@pytest.mark.parametrize(
    ("build", "rerun"),
    [
        (build_behind_a_shared_step, []),
        (build_behind_a_policy, ["step"]),
        (build_behind_a_cleanup, ["clean_up"]),
    ],
)
def test_rejected_item_is_not_paid_until_it_is_asked_again(airflow, build, rerun):
    run = Batch(airflow, build)
    assert "Even if rejected, it continues with “Pay”" not in read_sentences(run, map_index=0)
    run.decide("nyy")
    assert sorted(run.paid) == ["B", "C"]
    assert "Ask again" in run.note("pay/0")
    assert ("would not wait" in run.ask_again(0, dry_run=True).text) == bool(rerun)
    assert run.ask_again(0, rerun=rerun).is_success
    run.decide("y")
    assert sorted(run.paid) == ITEMS


def test_either_of_two_parallel_approvals_of_an_item_suffices(airflow):
    @task_group(prefix_group_id=False)
    def each(item):
        paths = [
            review.override(task_id=name)(item) >> add_step(f"after_{name}") for name in ("ask", "deputy")
        ]
        paths >> add_step("join", trigger_rule=MIN_ONE) >> pay(item)

    run = Batch(airflow, lambda: each.expand(item=["A", "B"]))
    run.decide("nn")
    run.decide("yn", "deputy")
    assert run.paid == ["A"]


def test_handler_of_a_failed_item_still_runs(airflow):
    @task_group(prefix_group_id=False)
    def each(item):
        ask = review.override(task_id="ask", fail_on_reject=True)(item)
        ask >> add_step("alert", trigger_rule="one_failed") >> add_step("notify")

    run = Batch(airflow, lambda: each.expand(item=["A"]))
    run.decide("n")
    assert run.list_states("notify") == ["success"]


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_order_of_the_answers_does_not_change_a_join(airflow, order):
    @task_group(prefix_group_id=False)
    def each(item):
        review.override(task_id="ask")(item) >> add_step("book")

    def build():
        total = add_step("total")
        (
            total
            >> each.expand(item=["A", "B"])
            >> add_step("prepare")
            >> pay.override(trigger_rule=MIN_ONE)(total)
        )

    run = Batch(airflow, build)
    for index in order:
        run.answer("ask", ("Approve", "Reject")[index], index=index)
    assert (run.state("pay"), run.paid) == ("skipped", [])


def test_page_says_that_a_lenient_step_may_continue(airflow):
    def build():
        items = invoices()
        book = task(task_id="book")(lambda item: None).expand(item=items)
        ask_each(items) >> book >> pay.override(trigger_rule="none_failed").expand(value=items)

    assert read_sentences(Batch(airflow, build), map_index=0).endswith("it may continue with “Pay”.")


# -- Reports


@pytest.mark.compat
@pytest.mark.parametrize("shape", SHAPES)
def test_report_gets_one_outcome_for_each_item(airflow, shape):
    run = Batch(airflow, with_report(shape))
    run.decide("ny")
    assert run.reports == []
    run.expire()
    assert (run.reports, run.read_run_state()) == ([["rejected", "approved", "timed_out"]], "failed")


@pytest.mark.compat
def test_report_gets_no_outcome_for_a_marked_item_and_only_approved_results(airflow):
    def build():
        outcomes, _ = build_group()
        report(outcomes)
        collect = pay.override(task_id="collect", trigger_rule="all_done", pre_execute=None)
        collect(
            task(task_id="listed", trigger_rule="all_done")(lambda _, results: list(results))(
                outcomes, outcomes.operator.output
            )
        )

    run = Batch(airflow, build)
    assert run.call("bob", "PATCH", f"{run.path}/taskInstances/ask/0", new_state="skipped").is_success
    run.decide("-ny")
    assert run.reports == [[None, "rejected", "approved"]]
    assert sorted(run.paid, key=str) == ["C", ["C"]]


def test_failed_payment_fails_the_run_despite_the_report(airflow):
    run = Batch(airflow, with_report("group"))
    BOUNCING[run.dag_id].add("B")
    run.decide("nyy")
    assert (len(run.reports), run.read_run_state()) == (1, "failed")


def test_report_of_a_single_approval_runs_after_a_rejection(airflow):
    def build():
        reviewed = review.override(task_id="ask")("A")
        pay(reviewed)
        pay.override(task_id="report", trigger_rule="all_done")(reviewed["outcome"])

    run = Batch(airflow, build)
    run.answer("ask", "Reject")
    assert run.paid == ["rejected"]


def test_report_runs_after_a_summary_has_rejected(airflow):
    def build():
        ask = ask_each()
        summary = ApprovalSummaryOperator(task_id="count", require="majority")
        ask >> summary >> [pay("all"), report(ask.output["outcome"])]

    run = Batch(airflow, build)
    run.decide("nyn")
    assert (run.paid, run.reports) == ([], [["rejected", "approved", "rejected"]])
