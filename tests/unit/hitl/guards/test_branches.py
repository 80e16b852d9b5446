"""The guards of an approval that a plain branch can go around."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from airflow.providers.standard.operators.python import BranchPythonOperator, ShortCircuitOperator
from airflow.sdk import task
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, graph_of, step

from airflow_handoff.hitl.guards import branches, clearing, evidence
from airflow_handoff.hitl.guards.decisions import Evidence
from airflow_handoff.hitl.guards.start_check import StartCheck
from airflow_handoff.hitl.guards.task_records import TaskRecords


class Threshold(BranchPythonOperator):
    """A branch whose name does not reveal it."""


class BranchIsOpen(ShortCircuitOperator):
    """A short circuit whose name is misleading."""


def build_graph(paths, rule=ONE, operator=BranchPythonOperator, **arguments):
    """Return a Dag with these paths from ``choose`` to ``pay``, as in ``ask prepare, auto``."""

    def build():
        branch, pay = operator(task_id="choose", python_callable=print), step("pay", rule)
        for path in paths.split(","):
            last = branch
            for name in path.split():
                last >>= ask(name, **arguments) if name in ("ask", "cfo") else step(name)
            last >> pay

    return graph_of(build)


def follow(*names, state="success", **fields):
    return TaskRecords(state, xcoms={"skipmixin_key": {"followed": [*names, "pay"]}}, **fields)


def end_with(outcome, state="success"):
    return TaskRecords(state, has_request=True, xcoms={"handoff": {"outcome": outcome}})


MARK = {"handoff_branch_marked": {}}
NO_RECORD, MARKED = TaskRecords("success"), TaskRecords("success", entries=MARK)
UNREADABLE = TaskRecords("success", xcoms={"skipmixin_key": "s3://xcoms/1"})
PENDING, UNASKED = TaskRecords("deferred"), TaskRecords("skipped")
APPROVED, REJECTED = end_with("approved"), end_with("rejected")
TIMED_OUT, SUPERSEDED = end_with("timed_out", "skipped"), end_with("superseded", "skipped")
TWO_PATHS = "ask prepare, auto"
#: The paths, other options of the Dag, the records of choose, ask and cfo, and what happens to pay.
STARTS = {
    "untaken path": (TWO_PATHS, {}, [follow("ask"), PENDING], "failed"),
    "long untaken path": ("ask prepare, auto log", {}, [follow("ask"), REJECTED], "skipped"),
    "one_success": ("ask, auto", {"rule": "one_success"}, [follow("ask"), PENDING], "failed"),
    "approved": (TWO_PATHS, {}, [follow("ask"), APPROVED], "starts"),
    "small amount": (TWO_PATHS, {}, [follow("auto"), UNASKED], "starts"),
    "both paths": (TWO_PATHS, {}, [follow("ask", "auto"), REJECTED], "starts"),
    "no path": (TWO_PATHS, {}, [follow(), UNASKED], "skipped"),
    "no path, but an Op approves": (TWO_PATHS, {}, [follow(), APPROVED], "starts"),
    "record of a cleared branch": (TWO_PATHS, {}, [follow("auto", state=None), UNASKED], "skipped"),
    "deleted record": (TWO_PATHS, {}, [NO_RECORD, REJECTED], "skipped"),
    "deleted record of a small amount": (TWO_PATHS, {}, [NO_RECORD, UNASKED], "starts"),
    "marked subclass": (TWO_PATHS, {"operator": Threshold}, [MARKED, REJECTED], "skipped"),
    "marked, and nobody was asked": (TWO_PATHS, {}, [MARKED, UNASKED], "skipped"),
    "marked short circuit": (TWO_PATHS, {"operator": ShortCircuitOperator}, [MARKED, REJECTED], "starts"),
    "subclass of a short circuit": (TWO_PATHS, {"operator": BranchIsOpen}, [NO_RECORD, REJECTED], "starts"),
    "XCom backend": (TWO_PATHS, {}, [UNREADABLE, UNASKED], "starts"),
    "direct edge": ("ask,", {}, [follow("ask"), PENDING], "failed"),
    "none_failed": ("ask, auto", {"rule": "none_failed"}, [UNREADABLE, PENDING], "failed"),
    "rejection would fail it": ("ask prepare,", {"fail_on_reject": True}, [follow("ask"), PENDING], "failed"),
    "rejection would not skip it": ("ask prepare,", {}, [follow("ask"), REJECTED], "starts"),
    "timeout": ("ask,", {}, [follow("ask"), TIMED_OUT], "starts"),
    "sequence": ("ask cfo,", {}, [follow("ask"), REJECTED, UNASKED], "starts"),
    "last of a sequence": (
        "ask cfo,",
        {"fail_on_reject": True},
        [follow("ask"), APPROVED, PENDING],
        "failed",
    ),
    "parallel": ("ask, cfo, auto", {}, [follow("ask", "cfo"), APPROVED, TIMED_OUT], "starts"),
    "choice taken back": ("ask,", {}, [follow("ask", state="skipped", entries=MARK), UNASKED], "skipped"),
    "choice taken back, old row": (
        "ask,",
        {},
        [follow("ask", state="skipped", entries=MARK), TaskRecords("skipped", has_request=True)],
        "skipped",
    ),
    "skipped branch": ("ask,", {"rule": "none_failed"}, [UNASKED, UNASKED], "starts"),
    "superseded": ("ask,", {}, [follow("ask"), SUPERSEDED], "skipped"),
    "report of a superseded run": ("ask,", {"rule": "all_done"}, [follow("ask"), SUPERSEDED], "starts"),
}


@pytest.mark.parametrize("name", STARTS)
def test_start_of_a_join(name):
    paths, options, (branch, *requests), expected = STARTS[name]
    graph = build_graph(paths, **options)
    decisions = {
        task_id: Evidence({-1: evidence.derive_decision(graph, graph.nodes[task_id], records)})
        for task_id, records in zip(("ask", "cfo"), requests, strict=False)
    }
    choices = {"choose": {-1: branches.derive_choice(graph, graph.nodes["choose"], branch)}}
    denial = StartCheck(graph, "pay").evaluate(decisions, -1, choices)
    assert (denial.state if denial else "starts") == expected


def test_a_branch_that_rejoins_before_the_approval_is_ignored():
    def build():
        Threshold(task_id="choose", python_callable=print) >> [step("a"), step("b")] >> ask(trigger_rule=ONE)

    assert not branches.find_branches(graph_of(build))


def build_instance(task_id, state="success", index=-1):
    now = datetime.now(UTC)
    return clearing.Instance(task_id, index, None, state, now, now, now)


@pytest.mark.parametrize(
    ("rule", "expected"), [(ONE, {"ask"}), ("none_failed", {"ask"}), ("all_success", set())]
)
def test_deleting_the_last_instances_of_a_mapped_approval(rule, expected):
    graph = graph_of(lambda: ask_each(["A"]) >> step("pay", rule))
    assert clearing.find_undeletable_tasks(graph, [build_instance("ask", index=0)], {"pay"}) == expected


@pytest.mark.compat
@pytest.mark.parametrize(
    ("source", "state", "expected"),
    [
        ("total", "success", {"choose", "ask"}),
        ("convert", "success", {"choose", "ask"}),
        ("total", "skipped", set()),
        (None, "success", set()),
    ],
)
def test_clearing_the_input_of_a_branch(source, state, expected):
    def build():
        outputs = {"total": step("total")}
        outputs["convert"] = task(task_id="convert")(lambda amount: None)(outputs["total"])
        pay = task(task_id="pay", trigger_rule=ONE)(lambda amount: None)(outputs.get(source))
        outputs["total"] >> Threshold(task_id="choose", python_callable=print) >> [ask(), step("auto")] >> pay

    kept = [build_instance("choose"), build_instance("ask", "skipped"), build_instance("pay", state)]
    assert clearing.find_tasks_to_clear(graph_of(build), [build_instance("total")], kept) == expected
