"""A decorated request that is called in the body of a task would ask nobody."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG, task
from dev.payments import Payments, pay, review


def build_other_dag():
    with DAG("other"):
        review("A")
    return review.override(dag=DAG("third"))("A")


@pytest.mark.parametrize(
    "call",
    [
        lambda: review("A"),
        pytest.param(lambda: review.override(task_id="other")("A"), marks=pytest.mark.full),
        pytest.param(lambda: review.expand(invoice=["A"]), marks=pytest.mark.full),
    ],
)
def test_the_call_fails_the_task(airflow, call):
    run = Payments(airflow, lambda: pay(task(task_id="flow")(lambda: bool(call()))()))
    assert (run.state("flow"), run.paid) == ("failed", [])
    assert "@task.asking" in str(airflow.last_error)


def test_a_task_can_build_a_dag_and_call_the_plain_function(airflow):
    run = Payments(
        airflow, lambda: pay(task(task_id="flow")(lambda: build_other_dag() and review.function("A"))())
    )
    assert run.paid == ["A"]


def test_a_call_outside_a_task_needs_no_dag():
    assert review("A").operator.task_id == "review"
