"""What a request page says about the tasks after it, for a Dag and the states of its tasks."""

from __future__ import annotations

import pytest
from airflow.sdk import TaskGroup
from dev.harness import mock_supervisor
from tests.unit.guards.dags import ask, graph_of, parsed, step

from airflow_handoff.hitl.guards.forecast import classify_request
from airflow_handoff.hitl.presentation.next_steps import describe_forecasts
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator, HITLBranchOperator
from airflow_handoff.server.services.outlook import predict_run


class CustomApproval(ApprovalOperator):
    """A subclass, which may route as it likes."""


def build_approval(children="ab", operator=ApprovalOperator, **arguments):
    return lambda: operator(task_id="ask", subject="Pay?", **arguments) >> [step(name) for name in children]


def build_branch():
    mapping = {"Ship": "ship", "Hold": "hold"}
    branch = HITLBranchOperator(
        task_id="ask", subject="Ship?", options=list(mapping), options_mapping=mapping
    )
    with TaskGroup("ship") as group:
        step("pack") >> step("send")
    branch >> [group, step("hold")]


def build_summary():
    (ApprovalOperator(task_id="ask", subject="Pay?") >> ApprovalSummaryOperator(task_id="sum") >> step("pay"))


def build_failure_handler():
    approval = ApprovalOperator(task_id="ask", subject="Pay?", fail_on_reject=True)
    approval >> [step("pay"), step("alert", "one_failed")]


def open_request(build, /, **task_states):
    """Return the state of the request, and the prediction for its run."""
    with mock_supervisor() as driver:
        state = RequestState.from_kwargs(driver.start(parsed(build)[0].get_task("ask")).kwargs)
    known_states = frozenset((name, frozenset([value])) for name, value in task_states.items())
    return state, predict_run(graph_of(build), "ask", classify_request(state, "version"), known_states)


@pytest.mark.parametrize(
    ("build", "expected"),
    [
        (build_approval("abcde"), "Approve continues with `a`, `b`, `c` and 2 more. Reject skips them."),
        (build_approval("a", fail_on_reject=True), "Approve continues with `a`. Reject fails this task."),
        (build_approval(operator=CustomApproval), ""),
        (
            lambda: ask() >> step("backup") >> step("deploy", "none_failed"),
            "Approve continues with `backup`. Reject skips it. `deploy` runs either way.",
        ),
        (build_approval(""), ""),
        (
            build_summary,
            "Either answer goes to `sum`, where the answers are counted to decide what runs.",
        ),
        (
            build_failure_handler,
            "Approve continues with `pay`. Reject fails this task, and continues with `alert`.",
        ),
        (build_approval(on_reject="continue"), "Either answer continues with `a` and `b`."),
        (
            build_approval(on_reject="branch:b"),
            "Approve continues with `a`, and skips `b`. Reject continues with `b`, and skips `a`.",
        ),
        (
            build_approval("a", required_approvals=2),
            "If this is approved, the run continues with `a`. If this is rejected, the run skips it.",
        ),
        (
            build_branch,
            "“Ship” continues with `ship.pack`, and skips `hold`. "
            "“Hold” continues with `hold`, and skips `ship.pack`.",
        ),
    ],
)
def test_sentences(build, expected):
    state, prediction = open_request(build)
    parts = describe_forecasts(
        state, prediction.forecasts, prediction.unaffected, prediction.survivors, shows_names=True
    )
    assert "".join(f"`{part.text}`" if part.is_task else part.text for part in parts) == expected


@pytest.mark.parametrize(
    ("rule", "task_states", "expected"),
    [
        ("all_success", {}, None),
        ("all_success", {"tests": "up_for_retry"}, None),
        ("all_success", {"tests": "failed"}, (("deploy", "announce"), ("tests",))),
        (
            "all_success",
            {"build": "failed", "tests": "upstream_failed", "deploy": "upstream_failed"},
            (("deploy", "announce"), ("build",)),
        ),
        ("all_success", {"tests": "success", "deploy": "skipped"}, (("deploy",), ())),
        ("all_done", {"tests": "failed"}, None),
        ("one_success", {"tests": "failed"}, None),
    ],
)
def test_blocked_work(rule, task_states, expected):
    def build():
        [step("build") >> step("tests"), ask()] >> step("deploy", rule) >> step("announce")

    _, prediction = open_request(build, **task_states)
    assert (prediction.blocked and prediction.blocked[:2]) == expected


def test_task_that_a_rejection_starts_is_not_blocked():
    def build():
        approval = ApprovalOperator(task_id="ask", subject="Pay?", fail_on_reject=True)
        [step("tests"), approval] >> step("deploy")
        approval >> step("report", "one_failed") >> step("publish", "none_failed_min_one_success")
        [step("lint"), approval] >> step("alert", "all_failed") >> step("page")

    _, prediction = open_request(build, tests="failed", lint="failed")
    assert prediction.blocked[:2] == (("deploy",), ("tests",))


@pytest.mark.parametrize(
    ("task_states", "ending"),
    [({"choose": "success"}, ", but `pay` still runs."), ({"choose": "skipped"}, ".")],
)
def test_task_that_runs_around_a_rejection_is_named(task_states, ending):
    def build():
        choose = step("choose")
        pay = step("pay", "none_failed_min_one_success")
        ask() >> ApprovalOperator(task_id="cfo", subject="Pay?", fail_on_reject=True) >> pay
        choose >> pay

    state, prediction = open_request(build, **task_states)
    parts = describe_forecasts(
        state, prediction.forecasts, prediction.unaffected, prediction.survivors, shows_names=True
    )
    text = "".join(f"`{part.text}`" if part.is_task else part.text for part in parts)
    assert text == f"Approve continues with `cfo`. Reject skips it{ending}"
