"""What ``approve_if`` receives and may return, and the findings in the log of a request."""

from __future__ import annotations

import functools
import subprocess
import sys
from decimal import Decimal

import pandas as pd
import pytest
from airflow.sdk import DAG
from dev.harness import SUSPENDED

from airflow_handoff._checks import checks
from airflow_handoff.decorators import Question, task
from airflow_handoff.operators.hitl import ApprovalOperator


def build_review(value, condition, **arguments):
    """Return a ``@task.approval`` whose function returns *value*."""
    with DAG("conditions"):
        return task.approval(task_id="review", approve_if=condition, **arguments)(lambda: value)().operator


def is_small(context, result):
    """Approve amounts below 100."""
    return result["amount"] < 100


@pytest.mark.parametrize(
    ("value", "condition", "asks"),
    [
        ({"amount": Decimal("99.99")}, is_small, False),
        ({"amount": Decimal("100.00")}, is_small, True),
        (Question(subject="Pay?", result={"amount": 5}), is_small, False),
        (5, lambda context, *, result: result < 100, False),
        (None, lambda context, result: result is None, False),
        (5, lambda context, limit=100: limit == 100, False),
        (5, lambda *args: len(args) == 1, False),
    ],
)
def test_a_condition_gets_the_result_only_if_it_requires_it(driver, value, condition, asks):
    """Functions that took only the context are called as before."""
    outcome = driver.start(build_review(value, condition))
    assert outcome.error is None
    assert bool(driver.supervisor.list_messages("CreateHITLDetailPayload")) == asks


@pytest.mark.parametrize(("limit", "is_approved"), [(100, True), (50, False)])
def test_a_condition_can_sum_a_data_frame(driver, limit, is_approved):
    """The comparison returns a NumPy boolean."""
    frame = pd.DataFrame({"id": [1, 2], "amount": [30.5, 40.0]})
    outcome = driver.start(
        build_review(frame, lambda context, result: result.amount.sum() < limit, row_key="id")
    )
    assert (outcome.error, outcome.state == "success") == (None, is_approved)


def test_a_condition_cannot_change_the_result(driver):
    """The stored result is released."""
    driver.start(
        build_review({"amount": 5, "to": "Mira"}, lambda context, result: result.pop("amount") < 100)
    )
    assert driver.supervisor.xcom("review") == {"amount": 5, "to": "Mira"}


@pytest.mark.parametrize(
    ("value", "approves"),
    [
        *((value, True) for value in (1, True, pd.Series([1])[0], pd.Series([True])[0])),
        *(
            (value, False)
            for value in (0, None, 4200, -1, 0.93, 1.0, float("nan"), float("inf"), pd.NA, pd.NaT)
        ),
        (pd.Series([0.93], dtype="float32")[0], False),
    ],
)
def test_only_true_and_one_approve(driver, value, approves):
    """A SQL boolean is 1. A join in pandas gives NaN for a supplier that is not in the table."""
    outcome = driver.start(build_review(9000, lambda context: value))
    assert outcome.state == ("success" if approves else SUSPENDED)


def wrap(function):
    """Decorate a function as logging and retry libraries do."""
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))


@pytest.mark.parametrize(("amount", "state"), [(9000, SUSPENDED), (42, "success")])
@pytest.mark.parametrize(
    "condition",
    [
        lambda result: result.get("amount", 0) < 100,
        lambda result, limit=100: result.get("amount", 0) < limit,
        lambda *, result: result.get("amount", 0) < 100,
        wrap(lambda result: result.get("amount", 0) < 100),
    ],
)
def test_a_sole_parameter_named_result_gets_the_result(driver, condition, amount, state):
    """The context has no amount either, so it would always be approved."""
    assert driver.start(build_review({"amount": amount}, condition)).state == state


@pytest.mark.parametrize("condition", [lambda ctx: "ti" in ctx, lambda _: "ti" in _])
def test_the_usual_names_get_the_context(driver, condition):
    """The result has no task instance."""
    assert driver.start(build_review({"amount": 5}, condition)).state == "success"


@pytest.mark.parametrize(
    "condition",
    [lambda invoice: True, wrap(lambda invoice: True), lambda result, context: True, bool],
)
def test_a_parameter_that_could_mean_either_fails_before_asking(driver, condition):
    """Each would approve whatever it gets."""
    assert "(result) or (context, result)" in str(driver.start(build_review(5, condition)).error)


@pytest.mark.parametrize(
    ("condition", "state"), [(lambda c: True, "success"), (lambda result: True, "failed")]
)
def test_an_operator_without_a_result_passes_the_context_under_any_other_name(driver, condition, state):
    """Only the name result promises something else."""
    with DAG("conditions"):
        approval = ApprovalOperator(task_id="ask", subject="Pay?", approve_if=condition)
    assert driver.start(approval).state == state


def test_a_condition_without_a_parameter_fails_with_a_remedy(driver):
    """Python's own error names neither the argument nor the fix."""
    assert "(context, result)" in str(driver.start(build_review(5, lambda: True)).error)


def build_silent_approval():
    """Return an approval that has a finding."""
    with DAG("conditions"):
        return ApprovalOperator(task_id="ask", subject="Pay?", remind_after=3600)


def test_a_finding_is_logged_only_when_the_request_opens(driver, caplog):
    """Resuming does not repeat it."""
    suspended = driver.start(build_silent_approval())
    assert driver.answer(build_silent_approval(), "Approve", suspended=suspended).state == "success"
    assert caplog.text.count("silent-reminder: ask sets remind_after") == 1


def test_a_broken_check_does_not_fail_the_task(driver, monkeypatch):
    """The request opens anyway."""
    monkeypatch.setattr(checks, "CHECKS", [checks.Check("broken", "", lambda request: 1 / 0)])
    assert driver.start(build_silent_approval()).error is None


@pytest.mark.full
def test_parsing_loads_no_checks_and_the_checks_load_no_guards():
    """A worker imports only the table and its functions."""
    code = (
        "import sys, airflow_handoff.operators.hitl, airflow_handoff._request.runner;"
        "before = {*sys.modules};"
        "import airflow_handoff._checks.checks; print(*{*sys.modules} - before)"
    )
    added = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "airflow_handoff._checks.checks" in added
    assert not [name for name in added if "guards" in name or "serializ" in name]
