"""The page, ``handoff check``, a mark as skipped and a newer run agree with what a rejection really does."""

from __future__ import annotations

import itertools
import re

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import Asset, task
from airflow.sdk.bases.xcom import BaseXCom
from dev.payments import Payments, add_step, pay
from tests.model.next_steps import read_effects

from airflow_handoff._schema.keys import XCom
from airflow_handoff.compat import comms
from airflow_handoff.findings import ignore_findings
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator, HITLOperator
from airflow_handoff.testing.report import Report

pytestmark = pytest.mark.filterwarnings("ignore:Dag .*:UserWarning")
MIN_ONE = "none_failed_min_one_success"


def choose(task_id):
    return task.branch(task_id="choose")(lambda: task_id)()


def build_child(ask, join):
    ask >> join


def build_chain(ask, join):
    ask >> add_step("prepare") >> join


def build_shared_input(ask, join):
    total = add_step("total")
    total >> ask >> add_step("prepare") >> join
    total >> join


def build_other_path(ask, join):
    [ask >> add_step("prepare"), add_step("daily")] >> join


def build_branch_around(ask, join):
    choose("ask") >> [ask, auto := add_step("auto")]
    [ask >> add_step("prepare"), auto] >> join


def build_branch_beside(ask, join):
    paths = [add_step("full"), add_step("delta")]
    choose("delta") >> paths
    [ask >> add_step("prepare"), *paths] >> join


def build_lenient_step(ask, join):
    ask >> add_step("log", trigger_rule="all_done") >> join


SHAPES = {
    name.removeprefix("build_"): build for name, build in vars().copy().items() if name.startswith("build_")
}
RULES = ("all_success", "none_failed", MIN_ONE, "all_done", "all_skipped", "one_failed")
ARGUMENTS = {
    "skip": {},
    "fail": {"fail_on_reject": True},
    "all_levels": {"ignore_downstream_trigger_rules": True},
    "branch": {"on_reject": "branch:notify"},
}
IN_CI = {
    ("chain", "none_failed", "fail"),
    ("chain", "one_failed", "fail"),
    ("child", "all_skipped", "skip"),
    ("branch_beside", MIN_ONE, "skip"),
    ("other_path", MIN_ONE, "skip"),
    ("lenient_step", "all_success", "skip"),
    ("lenient_step", "all_skipped", "fail"),
    ("shared_input", MIN_ONE, "branch"),
}
ROWS = [
    pytest.param(*row, marks=() if row in IN_CI else pytest.mark.full)
    for row in itertools.product(SHAPES, RULES, ARGUMENTS)
]


def start_run(run, run_id):
    """Trigger another run, and return its path."""
    runs = run.path.removesuffix("/R")
    run.call("rita", "POST", runs, dag_run_id=run_id, logical_date=None)
    return f"{runs}/{run_id}"


def approve(run, path):
    assert run.call(
        "ada", "PATCH", f"{path}/taskInstances/ask/-1/hitlDetails", chosen_options=["Approve"]
    ).is_success


def list_successful(run, run_id):
    return {
        ti.task_id for ti in run.airflow.task_instances(run.dag_id, run_id=run_id) if ti.state == "success"
    }


def read_names(effect, *labels):
    lists = (re.search(rf"\b{label}: ([^.]*)", effect) for label in labels)
    return {name for match in lists if match for name in re.split(", | and ", match[1])}


@pytest.mark.parametrize(("shape", "rule", "arguments"), ROWS)
def test_every_reader_stops_what_a_rejection_stops(airflow, shape, rule, arguments):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Pay?", supersede=True, **ARGUMENTS[arguments])
        SHAPES[shape](ask, add_step("pay", trigger_rule=rule))
        if arguments == "branch":
            ask >> add_step("notify")

    run = Payments(airflow, build)
    dag = airflow.dags[run.dag_id]
    later = dag.get_task("ask").get_flat_relative_ids(upstream=False)
    effect = read_effects(run)["Reject"]
    run.answer("ask", "Reject")
    survivors = list_successful(run, "R") & later
    stopped = later - survivors

    report = Report()
    report.add_dag(dag)
    predicted = report.requests[0]["options"]["Reject"]
    assert predicted["state"] == run.state("ask")
    # Before a run, it is unknown whether the branch will skip both of its paths.
    unknown = (
        {"pay"} & set(predicted["uncertain"]) if (shape, rule) == ("branch_beside", "all_skipped") else set()
    )
    assert {*predicted["skipped"], *predicted["stopped"], *unknown} == stopped
    assert read_names(effect, "Runs", "May run", "Still runs", "May still run") <= survivors
    assert read_names(effect, "Skips") <= stopped
    assert ("Fails this task" in effect) == (run.state("ask") == "failed")

    marked = start_run(run, "marked")
    assert run.call("bob", "PATCH", f"{marked}/taskInstances/ask", new_state="skipped").is_success
    assert not list_successful(run, "marked") & stopped

    start_run(run, "older")
    approve(run, start_run(run, "newer"))
    reporting = {name for name in later if dag.get_task(name).trigger_rule == "all_done"}
    unaffected = survivors & list_successful(run, "newer")
    ran = list_successful(run, "older") & later
    assert reporting <= ran <= reporting | survivors
    assert ("pay" in ran) >= ("pay" in unaffected and arguments != "branch")
    assert "pay" not in ran or rule != "one_failed"
    is_set_to_fail = arguments == "fail"
    assert (
        airflow.task_instance(run.dag_id, "ask", run_id="older").state
        == ("skipped", "failed")[is_set_to_fail]
    )


# -- Superseding


def store_outcomes_elsewhere(monkeypatch):
    """Act like an XCom backend, of whose values the API server sees only a reference."""
    serialize = BaseXCom.serialize_value

    def serialize_reference(value, *, key=None, **place):
        return "s3://xcoms/1" if key == XCom.OUTCOME else serialize(value, key=key, **place)

    monkeypatch.setattr(BaseXCom, "serialize_value", staticmethod(serialize_reference))
    monkeypatch.setattr(comms, "has_custom_xcom_backend", lambda: True)


@pytest.mark.compat
@pytest.mark.parametrize(("start_check", "has_backend"), [("True", False), ("True", True), ("False", False)])
def test_superseded_request_fails_without_retries_and_starts_no_rollback(
    airflow, configure, monkeypatch, start_check, has_backend
):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Deploy?", supersede=True, on_reject="fail", retries=2)
        ask >> pay("deploy") >> pay.override(task_id="rollback", trigger_rule="one_failed")("rollback")

    configure("start_check", start_check)
    if has_backend:
        store_outcomes_elsewhere(monkeypatch)
    run = Payments(airflow, build)
    approve(run, start_run(run, "S"))
    assert (run.state("ask"), run.paid) == ("failed", ["deploy"])
    if start_check == "True":
        status = run.call("rita", "GET", f"/handoff/v1/dags/{run.dag_id}/runs/R").json()
        assert (status["status"], status["outcome"]) == ("Failed", "superseded")
        assert status["error"]["code"] == "RequestSuperseded"


def test_superseded_request_stops_its_only_work_although_a_rejection_continues(airflow):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Deploy?", supersede=True, on_reject="continue")
        ask >> pay.override(trigger_rule="none_failed")("deploy")

    run = Payments(airflow, build)
    approve(run, start_run(run, "S"))
    assert (run.state("pay"), run.paid) == ("skipped", ["deploy"])


@pytest.mark.compat
def test_run_that_is_superseded_before_it_asks_says_so(airflow):
    def build():
        ApprovalOperator(task_id="ask", subject="Deploy?", supersede=True, on_reject="fail") >> pay("deploy")

    run = Payments(airflow, build)
    approve(run, start_run(run, "S"))
    assert run.clear("ask", include_downstream=True).is_success
    status = run.call("rita", "GET", f"/handoff/v1/dags/{run.dag_id}/runs/R").json()
    assert (status["outcome"], status["error"]["code"]) == ("superseded", "RequestSuperseded")


# -- Summaries


@pytest.mark.parametrize("is_mapped", [False, True])
def test_marking_a_summary_as_skipped_starts_no_join(airflow, is_mapped):
    def build():
        total = add_step("total")
        summary = (
            ApprovalSummaryOperator.partial(task_id="summary").expand(require=["all"])
            if is_mapped
            else ApprovalSummaryOperator(task_id="summary")
        )
        ask = ApprovalOperator(task_id="ask", subject="Pay?")
        total >> ask >> summary >> add_step("prepare") >> pay.override(trigger_rule=MIN_ONE)(total)

    run = Payments(airflow, build)
    assert run.mark("summary", "skipped").is_success
    assert (run.state("ask"), run.state("pay"), run.paid) == ("pending", "skipped", [])


def test_branch_of_a_rejection_does_not_overrule_a_summary(airflow):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Pay?", on_reject="branch:notify")
        other = ApprovalOperator(task_id="other", subject="Pay?")
        ask >> add_step("notify")
        [ask, other] >> ApprovalSummaryOperator(task_id="summary", require="any") >> pay(420)

    run = Payments(airflow, build)
    run.answer("ask", "Reject")
    run.answer("other", "Approve")
    assert (run.state("notify"), run.paid) == ("success", [420])


# -- A Reject that nothing reads


def add_choice(options=("Approve", "Reject"), **arguments):
    return HITLOperator(task_id="ask", subject="Deploy?", options=list(options), **arguments)


@pytest.mark.parametrize(("option", "state", "paid"), [("Reject", "failed", []), ("Approve", "success", [1])])
def test_reject_that_nothing_reads_fails_its_task(airflow, option, state, paid):
    run = Payments(airflow, lambda: add_choice(retries=1) >> pay(1))
    run.answer("ask", option)
    assert (run.state("ask"), run.paid) == (state, paid)
    if option == "Reject":
        assert "ApprovalOperator" in str(airflow.last_error)
        assert 'ignore_findings(ask, "ignored-answer")' in str(airflow.last_error)


@pytest.mark.parametrize(
    "build",
    [
        lambda: pay(add_choice().output),
        lambda: ignore_findings(add_choice(), "ignored-answer") >> pay(1),
        pytest.param(lambda: add_choice() >> EmptyOperator(task_id="pay"), marks=pytest.mark.full),
        pytest.param(lambda: add_choice(["Keep", "Reject"]) >> pay(1), marks=pytest.mark.full),
        pytest.param(lambda: add_choice(on_success_callback=print) >> pay(1), marks=pytest.mark.full),
        pytest.param(lambda: add_choice(outlets=[Asset("answers")]) >> pay(1), marks=pytest.mark.full),
    ],
)
def test_reject_continues_if_something_may_read_it(airflow, build):
    run = Payments(airflow, build)
    run.answer("ask", "Reject")
    assert (run.state("ask"), run.state("pay")) == ("success", "success")
