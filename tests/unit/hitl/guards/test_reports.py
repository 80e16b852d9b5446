"""Which tasks with ``all_done`` a rejection does not skip."""

from __future__ import annotations

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import TaskGroup, task
from tests.unit.hitl.guards.dags import ask, ask_each, each, graph_of, group, review_each, step

from airflow_handoff.hitl.guards.edits import OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.rejections import plan_rejection

ABC = [*"ABC"]


def use(task_id, *values, rule="all_success"):
    return task(task_id=task_id, trigger_rule=rule)(lambda *_: None)(*values)


def report(*values):
    return use("report", *values, rule="all_done")


def inherit_rule():
    outcome = ask().output["outcome"]
    with TaskGroup("group", default_args={"trigger_rule": "all_done"}, prefix_group_id=False):
        task(task_id="report")(lambda _: None)(outcome)


def format_outcome():
    approval = ask()
    approval >> report(f"It was {approval.output['outcome']}")


REPORTS = {
    "single approval": lambda: report(ask().output["outcome"]),
    "mapped operator": lambda: report(ask_each(ABC).output["outcome"]),
    "mapped function": lambda: report(review_each(ABC)["outcome"]),
    "f-string": format_outcome,
    "its result is used": lambda: use("send", use("render", report(ask().output["outcome"]))),
    "empty task after it": lambda: report(ask().output["outcome"]) >> EmptyOperator(task_id="end"),
    "teardown after it": lambda: report(ask().output["outcome"]) >> step("drop").as_teardown(),
    "branch for rejections": lambda: [
        (one := ask(on_reject="branch:no")) >> step("no"),
        report(one.output["outcome"]),
    ],
}
OTHERS = {
    "no input": lambda: ask_each(ABC) >> step("report", "all_done") >> step("pay"),
    "whole output": lambda: report(ABC, ask_each(ABC).output),
    "another rule": lambda: use("report", ask().output["outcome"], rule="none_failed"),
    "inherited rule": inherit_rule,
    "work after it": lambda: report(ask().output["outcome"]) >> EmptyOperator(task_id="end") >> step("pay"),
    "mapped task after it": lambda: each("pay", x=report(ask().output["outcome"])),
    "in a mapped group": lambda: group("each", ABC, lambda: report(ask().output["outcome"])),
    "all levels": lambda: report(ask(ignore_downstream_trigger_rules=True).output["outcome"]),
}


@pytest.mark.parametrize("name", [*REPORTS, *OTHERS])
def test_rejection_skips_all_but_a_report(name):
    graph = graph_of((REPORTS | OTHERS)[name])
    assert ("report" in plan_rejection(graph, "ask").skips.skipped) == (name in OTHERS)


def test_new_work_does_not_take_the_place_of_a_report():
    old = graph_of(REPORTS["single approval"])
    new = graph_of(lambda: ask() >> step("pay"))
    assert find_new_paths(new, "ask", frozenset({"report"}), OtherVersion("old", old)).inherited == set()
