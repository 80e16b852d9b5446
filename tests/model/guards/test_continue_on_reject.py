"""A step that runs after either answer: ``on_reject="continue"``, and subclasses that skip nothing."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import DAG, task
from dev.payments import Payments, add_step, pay

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import (
    Answer,
    ApprovalOperator,
    ApprovalPolicy,
    HITLBranchOperator,
    HITLOperator,
)

pytestmark = pytest.mark.full

CONTINUE = {"task_id": "ask", "subject": "Go?", "on_reject": "continue"}


class Recorded(ApprovalOperator):
    """As a public Dag does it with the standard provider."""

    def execute_complete(self, context, event):
        """Bypass the class that skips."""
        return HITLOperator.execute_complete(self, context, event)


def recording(airflow, cls=ApprovalOperator, **arguments):
    return Payments(airflow, lambda: pay(cls(**{**CONTINUE, **arguments}).output) >> add_step("later"))


@pytest.mark.parametrize("option", ["Approve", "Reject"])
@pytest.mark.parametrize(
    "arguments", [{}, {"cls": Recorded, "on_reject": None}], ids=["argument", "subclass"]
)
def test_the_next_task_receives_either_answer(airflow, option, arguments):
    run = recording(airflow, **arguments)
    run.answer("ask", option, comment="checked")
    [answer] = map(Answer.model_validate, run.paid)
    assert (answer.approved, answer.respondent.name, answer.comment) == (
        option == "Approve",
        "ada",
        "checked",
    )
    assert answer.responded_at is not None
    assert run.state("later") == "success"
    run.clear("pay")
    assert len(run.paid) == 2


@pytest.mark.parametrize("arguments", [{"on_timeout": "reject"}, {"defaults": "Reject"}])
def test_the_next_task_receives_a_rejection_by_timeout(airflow, arguments):
    run = recording(airflow, response_timeout=timedelta(hours=1), **arguments)
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    [answer] = map(Answer.model_validate, run.paid)
    assert (answer.outcome, answer.timedout, answer.respondent) == ("rejected", True, None)
    assert answer.responded_at is not None


def test_a_subclass_that_chooses_its_own_branch_runs_only_that_one(airflow):
    class Inverted(HITLBranchOperator):
        def do_branch(self, context, branches_to_execute):
            return super().do_branch(context, "two")

    run = Payments(
        airflow,
        lambda: (
            Inverted(task_id="ask", subject="?", options=["one", "two"]) >> [add_step("one"), add_step("two")]
        ),
    )
    run.answer("ask", "one")
    assert (run.state("one"), run.state("two")) == ("skipped", "success")


def test_nothing_runs_while_the_request_is_pending(airflow):
    run = recording(airflow)
    run.mark("pay")
    assert run.state("ask") == "pending"
    assert run.state("later") != "success"
    assert run.paid == []


def test_each_mapped_answer_reaches_its_task(airflow):
    def build():
        asked = ApprovalOperator.partial(task_id="ask", on_reject="continue").expand(subject=["A", "B"])
        pay.expand(value=asked.output) >> add_step("later")

    run = Payments(airflow, build)
    run.answer("ask", "Reject", index=0)
    run.answer("ask", "Approve", index=1)
    assert [one["outcome"] for one in run.paid] == ["rejected", "approved"]
    assert run.state("later") == "success"


@pytest.mark.parametrize(
    ("dag", "arguments"),
    [
        ({}, {"on_reject": "continue"}),
        ({}, {"policy": ApprovalPolicy(on_reject="continue")}),
        ({"default_args": {"on_reject": "continue"}}, {}),
    ],
)
def test_a_function_that_releases_a_result_refuses_to_continue(dag, arguments):
    with DAG("d", **dag), pytest.raises(InvalidQuestion, match="never releases a rejected result"):
        task.approval(task_id="ask", **arguments)(lambda: 1)()


def test_a_template_cannot_make_such_a_function_continue(airflow):
    run = Payments(
        airflow, lambda: pay(task.approval(task_id="ask", on_reject="{{ 'continue' }}")(lambda: 1)())
    )
    assert (run.state("ask"), run.paid) == ("failed", [])
