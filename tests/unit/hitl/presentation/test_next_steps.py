"""What a request page says about the tasks after it, for a Dag and the states of its tasks."""

from __future__ import annotations

import pytest
from airflow.sdk import TaskGroup
from dev.harness import mock_supervisor
from tests.unit.hitl.guards.dags import ask, graph_of, parsed, step

from airflow_handoff.hitl.guards.forecast import classify_request
from airflow_handoff.hitl.presentation.next_steps import Survivors, describe_consequence, describe_forecast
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


def read_line(build, /, **task_states):
    state, prediction = open_request(build, **task_states)
    names = {name: name for name in graph_of(build).nodes}
    return describe_consequence(
        state, prediction.forecasts, prediction.unaffected, prediction.survivors, names
    )


def build_backfill():
    [ask() >> step("backfill"), step("daily")] >> step("load", "none_failed_min_one_success")


@pytest.mark.parametrize(
    ("build", "expected"),
    [
        (build_approval("abcde"), "If approved, this continues with the next steps. If rejected, it stops."),
        (
            build_approval("a", fail_on_reject=True),
            "If approved, this continues with “a”. If rejected, it stops.",
        ),
        (build_approval(operator=CustomApproval), ""),
        (
            lambda: ask() >> step("backup") >> step("deploy", "none_failed"),
            "If approved, this continues with “backup”. Even if rejected, it continues with “deploy”.",
        ),
        (
            build_backfill,
            "If approved, this continues with “backfill”. Even if rejected, it continues with “load”.",
        ),
        (build_approval(""), ""),
        (build_summary, ""),
        (build_failure_handler, ""),
        (build_approval(on_reject="continue"), "Even if rejected, this continues with “a” and “b”."),
        (build_approval(on_reject="branch:b"), ""),
        (build_branch, ""),
    ],
)
def test_line_above_the_buttons(build, expected):
    assert read_line(build) == expected


@pytest.mark.parametrize(
    ("build", "expected"),
    [
        (build_summary, ["Counted by: sum.", "Counted by: sum."]),
        (build_failure_handler, ["Runs: pay.", "Fails this task. Runs: alert."]),
        (build_approval(on_reject="branch:b"), ["Runs: a. Skips: b.", "Runs: b. Skips: a."]),
        (build_branch, ["Runs: ship.pack. Skips: hold.", "Runs: hold. Skips: ship.pack."]),
    ],
)
def test_details_of_each_option(build, expected):
    _, prediction = open_request(build)
    assert [describe_forecast(one, Survivors()) for one in prediction.forecasts.values()] == expected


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
    [
        ({"choose": "success"}, "Even if rejected, it continues with “pay”."),
        ({"choose": "skipped"}, "If rejected, it stops."),
    ],
)
def test_task_that_runs_around_a_rejection_is_named(task_states, ending):
    def build():
        choose = step("choose")
        pay = step("pay", "none_failed_min_one_success")
        ask() >> ApprovalOperator(task_id="cfo", subject="Pay?", fail_on_reject=True) >> pay
        choose >> pay

    assert read_line(build, **task_states) == f"If approved, this continues with “cfo”. {ending}"
