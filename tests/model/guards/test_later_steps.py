"""A later step runs for a rejected item only with ``none_failed``, and Handoff warns about it."""

from __future__ import annotations

import warnings

import pytest
from airflow.sdk import DAG, task, task_group
from dev.payments import Payments, invoices, pay, review

from airflow_handoff.operators.hitl import ApprovalOperator

pytestmark = pytest.mark.full

ONE = "none_failed_min_one_success"


@task
def backup(value):
    """Pass the item on."""
    return value


@task
def copies(values):
    """Return another list with the same items."""
    return list(values)


def two_steps(rule, *, other_list=False):
    """Return a builder of ``review >> backup >> pay``, which all expand over lists."""

    def build():
        items = invoices()
        ask = ApprovalOperator.partial(task_id="review").expand(subject=items)
        last = pay.override(trigger_rule=rule).expand(value=copies(items) if other_list else items)
        ask >> backup.expand(value=items) >> last

    return build


def chained():
    pay.expand(value=backup.expand(value=review.expand(invoice=invoices())))


def back_to_the_input():
    items = invoices()
    backup.expand(value=review.expand(invoice=items)) >> pay.expand(value=items)


def grouped(rule):
    """Return a builder of a mapped task group."""

    @task_group(prefix_group_id=False)
    def each(item):
        ask = ApprovalOperator(task_id="review", subject="Pay?")
        ask >> backup(item) >> pay.override(trigger_rule=rule)(item)

    return lambda: each.expand(item=invoices())


RUNS = "pay also runs for the items that 'review' rejects"
FAILS = "A rejection fails 'review'"
#: The builder, the warning and the paid items of each shape.
SHAPES = {
    "each step over the previous output": (chained, None, "AC"),
    "group": (grouped("all_success"), None, "AC"),
    "group with one success": (grouped(ONE), None, "AC"),
    "same list with one success": (two_steps(ONE), None, "AC"),
    "other list with one success": (two_steps(ONE, other_list=True), FAILS, ""),
    "same list with none_failed": (two_steps("none_failed"), RUNS, "ABC"),
    "group with none_failed": (grouped("none_failed"), RUNS, "ABC"),
    "input after the approved results": (back_to_the_input, FAILS, ""),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_warning_matches_what_runs(airflow, shape):
    build, warning, paid = SHAPES[shape]
    with DAG("parsed") as dag:
        build()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        dag.resolve_template_files()
    messages = " ".join(str(one.message) for one in caught)
    assert [text for text in (RUNS, FAILS) if text in messages] == ([warning] if warning else [])

    run = Payments(airflow, build)
    for index, option in enumerate(("Approve", "Reject", "Approve")):
        run.answer("review", option, index=index)
    assert sorted(run.paid) == list(paid)
    assert (run.state("review", 1) == "failed") == (warning == FAILS)
    assert ("pay also runs" in (run.run_note() or "")) == (warning == RUNS)
